"""Network faults between a client and an exec server, in dedicated network namespaces.

Pings are more frequent than by default, and all kinds of fault run concurrently. Without pings, TCP would notice after
a quarter of an hour, or never.
"""

import json
import os
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from rota.slots.client.io import connection
from rota.slots.server.io import server
from tests.faults.namespaces import Link, link
from tests.integration.programs import Program, run, running, until
from tests.postgres_servers import unavailable

ROOT = Path(__file__).parents[2]
TOKEN = "of-the-link"
EXEC_TOML = """
[server]
listen = "10.77.0.2:8750"
[waitgroups.all]
processes = 1
[services.hold]
command = ["sh", "-c", "while [ ! -e '{go}' ]; do printf .; sleep 0.2; done"]
waitgroup = "all"
[services.cat]
command = ["cat"]
waitgroup = "all"
"""
PING_S = 3.0
NOTICED_S = 90.0
"""Far less than TCP's own timeout, and far more than two pings, because the machine may be busy."""
GET_OVERVIEW = (
    "curl",
    "-fsS",
    "--noproxy",
    "*",
    "-m",
    "30",
    "--oauth2-bearer",
    TOKEN,
    "http://10.77.0.2:8750/overview",
)


@dataclass
class Site:
    """An exec server on one side of a link, and two calls on the other: one running and one waiting."""

    link: Link
    folder: Path
    stack: ExitStack
    programs: dict[str, Program] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.folder.mkdir()
        (self.folder / "exec.toml").write_text(EXEC_TOML.format(go=self.folder / "go"))
        (self.folder / "text").write_text("came through")

    def start(self, name: str, *words: str) -> Program:
        side = "server" if name == "server" else "client"
        argv = self.link.argv(side, [sys.executable, "-P", "-m", "tests.faults.rota_program", *words])  # type: ignore[arg-type]
        environ = {
            "PYTHONPATH": os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")])),
            "FAULTS_PING_S": str(PING_S),
            "ROTA_EXEC_TOKEN": TOKEN,
            "ROTA_EXEC_ADDRESSES": f"{self.link.address('server')}:8750",
        }
        program = self.stack.enter_context(running(argv, folder=self.folder, environ=environ, name=name))
        self.programs[name] = program
        return program

    def begin(self) -> None:
        """Starts the programs and waits until one call is running and one is waiting."""
        self.start("server", "execserver").says("exec server at")
        self.start("running", "exec", "hold")
        self.wait_for_counts(running=1, waiting=0)
        self.start("waiting", "exec", "--wait", "600", "cat", str(self.folder / "text"))
        self.wait_for_counts(running=1, waiting=1)

    def overview(self) -> dict[str, Any]:
        """Fetches the exec server's overview from its own side of the link."""
        done = run(self.link.argv("server", GET_OVERVIEW), folder=self.folder)
        assert done.status == 0, done.err
        found: dict[str, Any] = json.loads(done.out)
        return found

    def wait_for_counts(self, *, running: int, waiting: int) -> None:
        def matches() -> bool:
            view = self.overview()["waitgroups"]["all"]
            return (view.get("running", 0), view.get("waiting", 0)) == (running, waiting)

        until(matches, f"{running} run and {waiting} wait", timeout_s=NOTICED_S)

    def client_noticed(self) -> None:
        """Asserts that the running call failed with an explanation."""
        assert self.programs["running"].status(timeout_s=NOTICED_S) == 1
        assert "was lost while hold ran" in self.programs["running"].err

    def server_noticed(self) -> None:
        """Asserts that the server dropped both clients with their want and command, and freed the slot."""
        self.wait_for_counts(running=0, waiting=0)
        until(lambda: self.overview()["clients"] == 0, "it knows of no client", timeout_s=NOTICED_S)

    def waiting_call_resumed(self) -> None:
        """Asserts that the waiting call was parked again and has run."""
        assert (self.programs["waiting"].status(timeout_s=NOTICED_S), self.programs["waiting"].out) == (
            0,
            "came through",
        )
        self.wait_for_counts(running=0, waiting=0)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Callable[[], Site]]:
    if shutil.which("curl") is None:
        unavailable("curl", "curl is missing")
    with ExitStack() as stack:
        count = 0

        def make() -> Site:
            nonlocal count
            count += 1
            new_site = Site(stack.enter_context(link()), tmp_path / f"site{count}", stack)
            new_site.begin()
            return new_site

        yield make


@pytest.mark.soak
def test_both_sides_detect_a_broken_link_and_waiting_calls_resume(site: Callable[[], Site]) -> None:
    """Covers packets dropped in both directions, dropped in either one, and a reset."""
    both, to_server, to_client, reset = (site() for _ in range(4))
    both.link.drop("client", "server")
    to_server.link.drop("server")
    to_client.link.drop("client")
    reset.link.reset("client", "server")
    for each in (both, to_server, to_client, reset):
        each.client_noticed()
        each.server_noticed()
        assert each.programs["waiting"].popen.poll() is None, "it goes on waiting"
        each.link.heal()
    for each in (both, to_server, to_client, reset):
        each.waiting_call_resumed()


def test_both_sides_detect_a_dead_connection_within_20_seconds() -> None:
    assert connection.PING_EVERY_S + connection.PING_TIMEOUT_S <= 20
    assert 2 * server.Listen().ping_s <= 20
