"""A long-lived command stops cleanly if a signal arrives while it starts, or at the moment that it announces itself."""

import socket
import sys

import pytest

from tests.integration.programs import mentioning, run

pytestmark = pytest.mark.ci

SIGNALLED = """
import signal, sys

from rota.cli.main import main

moment = sys.argv.pop(1)

def signal_at(text):
    global moment
    if moment is not None and moment in text:
        moment = None
        signal.raise_signal(signal.SIGTERM)

for stream in (sys.stdout, sys.stderr):
    stream.write = lambda text, write=stream.write: (write(text), signal_at(text))[0]
sys.addaudithook(lambda event, args: event == "socket.connect" and signal_at(str(args[1])))
main()
"""
"""The `rota` command, which sends itself SIGTERM when it first prints a text or connects to an address with it."""
SHOP = "import rota\napp = rota.App()\n@app.task\ndef mail(): ...\n"
EXEC_CONFIG = '[waitgroups.all]\nprocesses = 1\n[services.hello]\ncommand = ["echo"]\nwaitgroup = "all"\n'


def assert_stops_cleanly(command, moment, folder, **environ):
    done = run([sys.executable, "-c", SIGNALLED, moment, *command.split()], folder=folder, environ=environ)
    assert done.status == 0 and "Traceback" not in done.err, done.out + done.err


@pytest.mark.soak
def test_rota_dev_stops_its_database_at_every_stage(tmp_path, fast_place):
    (tmp_path / "shop.py").write_text(SHOP)
    data = fast_place / "stopped-early"
    for options, moment in (
        ("", ".s.PGSQL"),
        ("", "Created the schema"),
        ("", "ROTA_DSN="),
        ("shop:app --no-console", "ROTA_DSN="),
        ("shop:app --no-console --no-reload", "ROTA_DSN="),
    ):
        assert_stops_cleanly(f"dev --folder {data} --console-port 0 {options}", moment, tmp_path)
        assert mentioning(data) == []
        assert not (data / "data" / "postmaster.pid").exists()


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("command", "moment"),
    [("console", "console at"), ("gateway", "gateway at"), ("execserver", "exec server at")],
)
def test_a_server_stops_at_its_announcement(command, moment, migrated_dsn, tmp_path):
    (tmp_path / "exec.toml").write_text(EXEC_CONFIG)
    secrets = {"ROTA_GATEWAY_KEY": "k" * 64, "ROTA_GATEWAY_TOKEN": "t" * 64}
    assert_stops_cleanly(f"{command} --port 0", moment, tmp_path, ROTA_DSN=migrated_dsn, **secrets)


@pytest.mark.soak
def test_a_runner_stops_at_its_announcement(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as gateway:
        url = f"ws://127.0.0.1:{gateway.getsockname()[1]}"
        assert_stops_cleanly(
            f"runner run --pool --gateway {url}",
            "slots",
            tmp_path,
            ROTA_RUNNER_CREDENTIAL="c" * 64,
            ROTA_RUNNER_STATE=str(tmp_path / "state"),
            ROTA_RUNNER_SCRATCH=str(tmp_path / "scratch"),
            ROTA_RUNNER_CONTAINER="none",
        )
