"""The systems that are measured, and the one environment in which all of them run."""

import compileall
import tempfile
import tomllib
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from bench import environments
from bench.application.plan import CONCURRENCY
from bench.processes import REPOSITORY
from bench.queue.peers import cache


@dataclass(frozen=True, slots=True)
class System:
    """A queue, or one way to configure it.

    Attributes:
        queue: Its module in `queues/`.
        worker: The arguments of `python -m` that start its worker.
        unfinished: The query that counts its queued and running jobs, if it stores their states.
        succeeded: The query for the numbers of the jobs that it reports as successful, likewise.
        workloads: The workloads in which it takes part.
        needs_restarts: Whether it relies on a service manager after a crash.
        switched: Whether it is the Celery project with Rota as its broker.
        persistent: Whether Django keeps its connections open between jobs.
    """

    queue: str
    worker: str
    unfinished: str | None = None
    succeeded: str | None = None
    workloads: tuple[str, ...] = ("backlog", "crash", "timeouts", "idle", "import")
    needs_restarts: bool = False
    switched: bool = False
    persistent: bool = False


QUEUES: Final = ("rota", "celery", "procrastinate")
_CELERY: Final = "celery --app=bench.application.queues.celery worker"
_ROTA: Final = System(
    "rota",
    "django rota worker",
    "SELECT count(*) FROM rota.open_jobs",
    "SELECT (payload->'kwargs'->>'number')::int FROM rota.jobs WHERE state = 'done'",
)
_SWITCHED: Final = replace(
    _ROTA,
    queue="celery",
    worker=f"rota worker bench.application.queues.celery:app --concurrency={CONCURRENCY}",
    workloads=("backlog", "crash", "timeouts", "idle"),
    switched=True,
)
_SYSTEMS: Final = {
    "rota": _ROTA,
    "rota_pool": replace(
        _ROTA, worker=f"{_ROTA.worker} --pool=process --concurrency={CONCURRENCY}", workloads=("backlog",)
    ),
    "rota_two": replace(_ROTA, worker=f"{_ROTA.worker} --pool=process --concurrency=2", workloads=("timeouts",)),
    "rota_no_timeouts": replace(_ROTA, workloads=("backlog",)),
    "celery": System("celery", f"{_CELERY} --concurrency={CONCURRENCY}"),
    "celery_prefetch": System(
        "celery", f"{_CELERY} --concurrency={CONCURRENCY} --prefetch-multiplier=1", workloads=("backlog",)
    ),
    "celery_frozen": System(
        "celery", f"{_CELERY} --concurrency={CONCURRENCY}", workloads=("backlog", "timeouts", "idle")
    ),
    "celery_two": System("celery", f"{_CELERY} --concurrency=2", workloads=("timeouts", "idle")),
    "switched": _SWITCHED,
    "celery_on_rota": replace(_SWITCHED, worker=f"{_CELERY} --concurrency={CONCURRENCY}"),
    "procrastinate": System(
        "procrastinate",
        "bench.application.queues.procrastinate",
        "SELECT count(*) FROM procrastinate_jobs WHERE status IN ('todo', 'doing')",
        "SELECT (args->>'number')::int FROM procrastinate_jobs WHERE status = 'succeeded'",
        workloads=("backlog", "crash", "idle"),
        needs_restarts=True,
    ),
}
SYSTEMS: Final = _SYSTEMS | {
    f"{name}_persistent": replace(_SYSTEMS[name], workloads=("backlog",), persistent=True)
    for name in ("rota", "rota_pool", "celery", "switched", "celery_on_rota")
}


def install() -> Path:
    """Installs the peers, the application's libraries and Rota's dependencies, and returns their interpreter.

    Raises:
        NotInstalled: The installation failed.
    """
    venv = cache() / "application"
    dependencies = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["dependencies"]
    with tempfile.TemporaryDirectory() as folder:
        requirements = Path(folder, "requirements.txt")
        requirements.write_text(Path(__file__).with_name("peers.txt").read_text() + "\n".join(dependencies))
        environments.install(venv, requirements, "The application's libraries")
    # Rota is imported from the checkout, and needs the bytecode that pip writes for the peers.
    compileall.compile_dir(REPOSITORY / "src", quiet=1)
    return venv / "bin" / "python"
