"""Which concurrency the settings give a worker."""

import pytest

import rota
from rota.cli.worker import worker_commands
from rota.settings import Settings, load
from rota.worker.claiming.budget import concurrency_of

FILE = "concurrency = 8\n[role_concurrency]\nmail = 5\nvideo = 2\n"


@pytest.mark.parametrize(
    ("environ", "flag", "expected"),
    [
        ({}, None, 8),
        ({"ROTA_ROLE": "video"}, None, 2),
        ({"ROTA_ROLE": "video,mail"}, None, 7),
        ({"ROTA_ROLE": "video,default"}, None, 10),
        ({"ROTA_ROLE": "video", "ROTA_CONCURRENCY": "3"}, None, 3),
        ({"ROTA_ROLE": "video", "ROTA_CONCURRENCY": "3"}, 4, 4),
    ],
)
def test_the_flag_overrides_the_variable_and_both_override_the_file(tmp_path, environ, flag, expected):
    (tmp_path / "rota.toml").write_text(FILE)
    settings = load(flags={"concurrency": flag}, environ=environ, folder=tmp_path)
    assert concurrency_of(settings.role, settings) == expected
    (command,) = worker_commands("shop:app", count=1, settings=settings)
    assert f"--concurrency={expected}" in command.argv


def test_a_misspelled_role_is_refused():
    app = rota.App(settings=Settings(role_concurrency={"vidoe": 2}))
    app.job("encode", role="video")(lambda: None)
    with pytest.raises(rota.SettingsError, match=r"'vidoe'.*Its queues: all, default, video"):
        app.taken()
