"""The systems that are measured: their environments, and the queries that check their work."""

import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from bench import environments
from bench.queue.peers import cache

PEER_ENVIRONMENT: Final = cache() / "steps"


@dataclass(frozen=True, slots=True)
class System:
    """A system with durable steps.

    Attributes:
        program: The module in `programs/`.
        title: Its name in the report.
        done: The query that counts the jobs that succeeded on their first try.
        stored: The query that counts the stored results of steps, without those of waits and children.
        waiting: The query that counts the jobs that wait for a signal or sleep.
    """

    program: str
    title: str
    done: str
    stored: str
    waiting: str

    def command(self, *args: object) -> list[str]:
        """Returns the command that runs a role of `host.py`."""
        python = PEER_ENVIRONMENT / "bin" / "python" if self.program in PEERS else sys.executable
        return [str(python), "-m", "bench.steps.host", self.program, *map(str, args)]


ROTA: Final = System(
    "rota",
    "Rota",
    done="SELECT count(*) FROM rota.ended_jobs WHERE state = 'done' AND tries = 1",
    stored="SELECT count(*) FROM rota.steps WHERE type = 'step' AND state = 'done' AND result IS NOT NULL",
    waiting="SELECT count(*) FROM rota.open_jobs WHERE state = 'queued' AND run_after > now() + interval '30 minutes'",
)
DBOS: Final = System(
    "dbos",
    "DBOS",
    done="SELECT count(*) FROM dbos.workflow_status WHERE status = 'SUCCESS' AND recovery_attempts = 1",
    stored="SELECT count(*) FROM dbos.operation_outputs WHERE function_name IN ('run', 'arun') AND output IS NOT NULL",
    waiting="SELECT count(*) FROM dbos.operation_outputs WHERE function_name = 'DBOS.sleep'",
)
ABSURD: Final = System(
    "absurd",
    "Absurd",
    done="SELECT count(*) FROM absurd.t_default WHERE state = 'completed' AND attempts = 1",
    stored="SELECT count(*) FROM absurd.c_default WHERE checkpoint_name NOT LIKE '$%' AND state IS NOT NULL",
    waiting="SELECT count(*) FROM absurd.t_default WHERE state = 'sleeping'",
)
PEERS: Final = (DBOS.program, ABSURD.program)


@dataclass(frozen=True, slots=True)
class Setup:
    """A system and the settings of its workers.

    Attributes:
        style: `async` for coroutines, or `thread` for plain functions.
        workers: The number of worker processes.
        concurrency: How many jobs each of them runs at once.
        poll_s: The interval at which a peer polls its queue. Rota keeps its default.
        notify_s: How long DBOS collects the notifications of a stream, or 0 for its default.
        source: A directory with another version of Rota.
    """

    system: System
    style: str = "async"
    workers: int = 1
    concurrency: int = 10
    poll_s: float = 1.0
    notify_s: float = 0.0
    source: Path | None = None


def install_peers() -> None:
    """Creates or updates the peers' environment, or raises `NotInstalled`."""
    environments.install(PEER_ENVIRONMENT, Path(__file__).with_name("peers.txt"), "The peers")
