"""Every command shows its help, and every kind of process starts and does one piece of work.

CI also runs this file with the lowest version of each dependency that `pyproject.toml` allows, so it uses nothing but
Rota and pytest.
"""

import re
import signal
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import uvicorn
from click.testing import CliRunner

from rota.cli.commands import subcommands
from rota.cli.main import app
from tests.integration.loaded import FRESH
from tests.integration.programs import ROTA, run, running, until

PROGRAM = """
import dataclasses

import rota

app = rota.App()


@dataclasses.dataclass
class Sum:
    left: int
    right: int


@app.job("add")
async def add(ctx: rota.Context, job: Sum) -> int:
    return job.left + job.right


if __name__ == "__main__":
    print(app.sync.result(app.sync.enqueue(add, Sum(2, 3)), timeout_s=60))
"""
EXEC_CONFIG = """
[waitgroups.all]
processes = 1
[services.hello]
command = ["echo", "hello"]
waitgroup = "all"
"""
OLD_UVICORN = tuple(map(int, uvicorn.__version__.split(".")[:2])) < (0, 46)
serves_websockets = pytest.mark.skipif(OLD_UVICORN, reason="needs uvicorn 0.46")


def commands(command, *words):
    yield words
    for name, below in subcommands(command).items():
        yield from commands(below, *words, name)


@pytest.mark.slow
def test_every_command_shows_its_help():
    results = {words: CliRunner().invoke(app, [*words, "--help"]) for words in commands(app)}
    assert {("worker",), ("jobs", "list"), ("runner", "run")} <= set(results)
    assert {
        words: r.exception or r.output for words, r in results.items() if r.exit_code or "Usage:" not in r.output
    } == {}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """A working folder. Every command makes its own imports, as it does for a user."""
    for name, value in FRESH.items():
        monkeypatch.setenv(name, value)
    (tmp_path / "work").mkdir()
    return tmp_path / "work"


def output_of(argv, folder, **environ):
    done = run(argv, folder=folder, environ=environ)
    assert done.status == 0, done.out + done.err
    return done.out


@contextmanager
def serving(command: str, folder: Path, **environ: str) -> Iterator[str]:
    """Runs a server on a free port, yields its address, and asserts that it stops cleanly."""
    address = folder / "address"
    argv = [*ROTA, command, "--port", "0", "--address-file", str(address)]
    with running(argv, folder=folder, environ=environ, name=command) as server:

        def listens():
            assert server.popen.poll() is None, server.err
            return address.exists() and address.read_text().endswith("\n")

        until(listens, f"rota {command} listens")
        yield address.read_text().strip()
        server.signal(signal.SIGTERM)
        assert server.status() == 0, server.err


@pytest.mark.slow
def test_invalid_arguments_are_a_usage_error(folder):
    for words in (["worker", "--no-such-flag"], ["jobs", "show"], ["no-such-command"]):
        done = run([*ROTA, *words], folder=folder)
        assert done.status == 2 and "Traceback" not in done.err, done.err


def test_a_job_is_enqueued_and_run_on_a_new_database(dsn, folder):
    (folder / "shop.py").write_text(PROGRAM)
    output_of([*ROTA, "migrate", "up"], folder, ROTA_DSN=dsn)
    with running([*ROTA, "worker", "shop:app"], folder=folder, environ={"ROTA_DSN": dsn}, name="worker") as worker:
        worker.says("worker started")
        assert output_of([sys.executable, "shop.py"], folder, ROTA_DSN=dsn) == "5\n", worker.err
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0, worker.err
    assert "add" in output_of([*ROTA, "jobs", "list", "--state", "done"], folder, ROTA_DSN=dsn)


@pytest.mark.slow
def test_the_console_serves_a_page(migrated_dsn, folder):
    with running([*ROTA, "console", "--port", "0"], folder=folder, environ={"ROTA_DSN": migrated_dsn}) as console:
        url = re.search(r"console at (\S+)", console.says("console at"))[1]
        with urllib.request.urlopen(url, timeout=60) as answer:
            assert b"<html" in answer.read()


@pytest.mark.skipif(not OLD_UVICORN, reason="needs a uvicorn before 0.46")
def test_a_service_asks_for_the_uvicorn_that_it_needs(folder):
    (folder / "exec.toml").write_text(EXEC_CONFIG)
    for words in (["gateway"], ["execserver"], ["dev", "--compute"], ["demo", "slots"]):
        done = run([*ROTA, *words], folder=folder)
        assert done.status == 2 and "needs uvicorn 0.46 or later" in done.err and "Traceback" not in done.err, done.err


@serves_websockets
@pytest.mark.slow
def test_an_exec_server_runs_a_command(folder):
    (folder / "exec.toml").write_text(EXEC_CONFIG)
    with serving("execserver", folder) as address:
        assert output_of([*ROTA, "exec", "hello"], folder, ROTA_EXEC_ADDRESSES=address) == "hello\n"


@serves_websockets
@pytest.mark.slow
def test_a_gateway_becomes_ready(migrated_dsn, folder):
    secrets = {"ROTA_GATEWAY_KEY": "k" * 64, "ROTA_GATEWAY_TOKEN": "t" * 64}
    with (
        serving("gateway", folder, ROTA_DSN=migrated_dsn, **secrets) as address,
        urllib.request.urlopen(f"{address}/readyz", timeout=60) as answer,
    ):
        assert answer.read() == b"ready\n"
