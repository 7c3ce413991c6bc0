"""The name of the database whose job is running here, so that a handler's own enqueues go to the same one."""

from contextvars import ContextVar
from typing import Final

BY_JOB: Final[ContextVar[str | None]] = ContextVar("rota_database", default=None)
"""Set in the context variables of each job, because one process may run workers for several databases."""
by_process: str | None = None
"""Set in a worker's child process, where it also holds for threads that do not inherit context variables."""


def name() -> str | None:
    """Returns the name, or None outside a job and for a database without a name."""
    return BY_JOB.get() or by_process
