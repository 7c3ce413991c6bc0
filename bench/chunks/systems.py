"""The systems that are measured: their commands, and the queries that check their work."""

import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from bench import environments
from bench.queue.peers import cache

PEER_ENVIRONMENT: Final = cache() / "chunks"
PEER: Final = "celery_batches"


@dataclass(frozen=True, slots=True)
class System:
    """One way to work through a backlog of items.

    Attributes:
        name: Its module in `programs/`.
        label: Its name in the report.
        worker: The worker's command, from the environment's `bin`.
        items: The size of its backlog in each workload. Each system gets a second of work or more.
        unfinished: The query that counts its unfinished items, unless they are in Redis.
        failed: The query that counts the items that did not succeed at once, if the system records that.
    """

    name: str
    label: str
    worker: str
    items: Mapping[str, int]
    unfinished: str | None = None
    failed: str | None = None

    def fill_command(self, items: int) -> list[str]:
        """Returns the command that creates its backlog."""
        return self._command("python -m {module} fill {items}", items=items)

    def worker_command(self, calls: int) -> list[str]:
        """Returns the command that starts its worker."""
        return self._command(self.worker, calls=calls)

    def _command(self, template: str, **values: int) -> list[str]:
        folder = PEER_ENVIRONMENT / "bin" if self.name == PEER else Path(sys.executable).parent
        program, *args = template.format(module=f"bench.chunks.programs.{self.name}", **values).split()
        return [str(folder / program), *args]


def _rota(name: str, label: str, **items: int) -> System:
    return System(
        name,
        label,
        "rota worker {module}:app --concurrency={calls}",
        items,
        unfinished="SELECT count(*) FROM rota.open_jobs",
        failed="SELECT count(*) FROM rota.jobs WHERE state <> 'done' OR tries <> 1",
    )


SYSTEMS: Final = {
    system.name: system
    for system in (
        _rota("rota_chunks", "a chunk task", upsert=30_000, service=30_000),
        System(
            "loop",
            "a hand-written loop",
            "python -m {module} work",
            {"upsert": 30_000, "service": 30_000},
            unfinished="SELECT count(*) FROM pending",
        ),
        _rota("rota_single", "one job for each call", upsert=2000, service=1000),
        System(
            PEER,
            "celery-batches on Redis",
            "celery --app={module} worker --concurrency={calls} --without-mingle --without-gossip --without-heartbeat",
            {"upsert": 3000, "service": 3000},
        ),
    )
}


def install_peer() -> None:
    """Creates or updates the environment of celery-batches, or raises `NotInstalled`."""
    environments.install(PEER_ENVIRONMENT, Path(__file__).with_name("peers.txt"), "celery-batches")
