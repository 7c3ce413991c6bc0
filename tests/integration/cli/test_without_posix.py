"""Without `fork`, as on Windows, a service points to WSL 2. `tests/wine` runs the clients on a Windows Python."""

import os

import pytest

import rota
from rota.cli.main import COMMANDS


@pytest.fixture(autouse=True)
def without_fork(monkeypatch):
    monkeypatch.delattr(os, "fork")


@pytest.mark.parametrize("args", [[], ["--help"], ["shop:app", "--unknown"]])
@pytest.mark.parametrize("name", ["worker", "gateway", "demo"])
def test_a_service_says_in_one_line_to_use_wsl(name, args):
    with pytest.raises(rota.SettingsError, match=r"^This command does not run on Windows\. Run it in WSL 2\.$"):
        COMMANDS[name].load(name).main(args, standalone_mode=False)


def test_a_worker_and_an_embedded_database_do_too(tmp_path):
    app = rota.App(dsn=f"embedded:{tmp_path}")
    for call in (app.worker, lambda: app.sync.enqueue("work")):
        with pytest.raises(rota.SettingsError, match=r"Run it in WSL 2\.$"):
            call()
    assert not os.listdir(tmp_path)
