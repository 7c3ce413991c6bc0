"""The systems that are measured: their programs, their worker commands, and the queries that check their work."""

import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from bench import environments
from bench.everyday.job import SLOTS
from bench.queue.peers import cache

PEER_ENVIRONMENT: Final = cache() / "everyday"


@dataclass(frozen=True, slots=True)
class System:
    """A queue, or one way to use it.

    Attributes:
        program: The module in `programs/`.
        worker: The worker's command, from the environment's `bin`. `{slots}` stands for the concurrency.
        queued: The query that counts unfinished jobs, or for a system on Redis the command.
        jobs: The jobs in a drain. Each system gets a few seconds of work.
        variant: The form of the program.
    """

    program: str
    worker: str
    queued: str
    jobs: int
    variant: str = ""

    @property
    def is_peer(self) -> bool:
        """Whether it runs in the peers' environment."""
        return self.program in PEERS

    @property
    def on_redis(self) -> bool:
        """Whether its jobs are in Redis instead of PostgreSQL."""
        return self.program in ("celery", "dramatiq") or self.variant == "redis"

    @property
    def needs_redis(self) -> bool:
        """Whether its jobs or its results are in Redis."""
        return self.on_redis or self.variant == "redis_results"

    @property
    def module(self) -> str:
        """The name by which its program is imported."""
        return f"bench.everyday.programs.{self.program}"

    def step(self, name: str, count: int) -> list[str]:
        """Returns the command that runs a step of `host.py`."""
        return [str(self._python()), "-m", "bench.everyday.host", self.program, name, str(count)]

    def worker_command(self, slots: int = SLOTS) -> list[str]:
        """Returns the command that starts its worker."""
        if not self.worker:
            return self.step("work", 0)
        name, *args = self.worker.format(module=self.module, slots=slots).split()
        return [str(self._python().with_name(name)), *args]

    def _python(self) -> Path:
        return PEER_ENVIRONMENT / "bin" / "python" if self.is_peer else Path(sys.executable)


PEERS: Final = {
    "pgqueuer": "PgQueuer",
    "procrastinate": "Procrastinate",
    "celery": "Celery on Redis",
    "dramatiq": "Dramatiq on Redis",
}

_ROTA: Final = System("rota", "rota worker {module}:app", "SELECT count(*) FROM rota.open_jobs", 20_000)
_ROTA_TASKS: Final = replace(_ROTA, program="rota_tasks", worker=_ROTA.worker + " --concurrency={slots}")
_CELERY: Final = System("celery", "celery --app={module} worker --concurrency={slots}", "LLEN celery", 2000)
_SWITCHED: Final = replace(_ROTA_TASKS, program="celery_tasks", variant="rota")
_RAW_JOBS: Final = "SELECT count(*) FROM raw_jobs"
SYSTEMS: Final = {
    "rota": _ROTA,
    **{f"rota_{name}": replace(_ROTA, variant=name) for name in ("timeout", "middleware", "psycopg", "django")},
    "rota_tasks": _ROTA_TASKS,
    "rota_tasks_pool": replace(_ROTA_TASKS, worker=f"{_ROTA_TASKS.worker} --pool=process"),
    "switched": _SWITCHED,
    "celery_on_rota": replace(_SWITCHED, worker=_CELERY.worker),
    "celery_on_rota_redis_results": replace(_SWITCHED, worker=_CELERY.worker, variant="redis_results"),
    "bare_same": System("bare", "", _ROTA.queued, 0, "same"),
    "bare_minimal": System("bare", "", _RAW_JOBS, 0, "minimal"),
    "bare_commit": System("bare", "", _RAW_JOBS, 0, "commit"),
    "pgqueuer": System("pgqueuer", "", "SELECT count(*) FROM pgqueuer", 6000),
    "procrastinate": System(
        "procrastinate",
        "procrastinate --app={module}.app worker --concurrency={slots}",
        "SELECT count(*) FROM procrastinate_jobs WHERE status <> 'succeeded'",
        1000,
    ),
    "celery": _CELERY,
    "celery_tasks": replace(_CELERY, program="celery_tasks", variant="redis"),
    "dramatiq": System(
        "dramatiq", "dramatiq {module} --processes=1 --threads={slots}", "HLEN dramatiq:default.msgs", 6000
    ),
}


def install_peers() -> None:
    """Creates or updates the peers' environment, or raises `NotInstalled`."""
    environments.install(PEER_ENVIRONMENT, Path(__file__).with_name("peers.txt"), "The peers")
