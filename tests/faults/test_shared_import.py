"""The supervisor and its first workers share one import of the program, where that is safe."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.faults.jobs import Jobs

pytestmark = pytest.mark.soak

SHOP = """
import os, threading, rota

with open("imports", "a") as file:
    file.write("x")
FORKS = []
os.register_at_fork(after_in_child=lambda: FORKS.append(True))
ROLE = os.environ.get("ROTA_ROLE")
thread = threading.Thread(target=threading.Event().wait, daemon=True)
if os.environ["THREAD"]:
    thread.start()
app = rota.App()

@app.job
def look(ctx):
    return [ROLE, thread.is_alive()]

@app.job(isolation="process")
def imported_here(ctx):
    return not FORKS
"""
SETTINGS = """
INSTALLED_APPS = ["rota.contrib.django", "shop"]
ROTA_APP = "shop:app"
"""


@pytest.mark.parametrize(
    ("command", "thread", "imports", "result"),
    [
        ("rota worker shop --processes 2 --role default", "", 1, ["default", False]),
        ("rota worker shop --role default", "1", 2, ["default", True]),
        ("django rota worker --settings site_settings", "", 1, [None, False]),
    ],
)
def test_the_program_is_imported_once_unless_it_starts_a_thread(
    jobs: Jobs, tmp_path: Path, *, command: str, thread: str, imports: int, result: list[object]
) -> None:
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "site_settings.py").write_text(SETTINGS)
    environ = {**os.environ, "ROTA_DSN": jobs.dsn, "ROTA_HEALTH_PORT": "0", "THREAD": thread}
    with subprocess.Popen([sys.executable, "-m", *command.split()], cwd=tmp_path, env=environ) as supervisor:
        try:
            assert jobs.wait(jobs.add("look"), "done").result == result
        finally:
            supervisor.send_signal(signal.SIGTERM)
    assert supervisor.returncode == 0
    assert (tmp_path / "imports").read_text() == "x" * imports


@pytest.mark.parametrize(("fork", "imports"), [("true", 1), ("false", 3), ("always", 1)])
def test_forking_can_be_turned_off_or_forced(jobs, tmp_path, fork, imports):
    (tmp_path / "shop.py").write_text(SHOP)
    environ = {**os.environ, "ROTA_DSN": jobs.dsn, "ROTA_FORK": fork, "THREAD": "1" * (fork == "always")}
    with subprocess.Popen([sys.executable, "-m", "rota", "worker", "shop"], cwd=tmp_path, env=environ) as supervisor:
        try:
            assert jobs.wait(jobs.add("imported_here"), "done").result is (fork == "false")
        finally:
            supervisor.send_signal(signal.SIGTERM)
    assert (tmp_path / "imports").read_text() == "x" * imports
