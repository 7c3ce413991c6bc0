"""`rota.current()`: the context of the running job, for code that does not receive it as an argument."""

from contextvars import ContextVar
from math import inf
from typing import Any, Final

from rota.errors import RotaError
from rota.io.postgres import shortage
from rota.queue import outcomes
lazy from rota.interfaces.machines import Attempt
lazy from rota.worker.io.execution.ctx.context import Context

CURRENT: Final[ContextVar[Context | None]] = outcomes.CONTEXT
"""The context of the job that runs here. Whatever calls a handler sets it in the job's own context variables."""


def current() -> Context:
    """Returns the context of the running job, in a task and in any function that it calls.

    A task that is called directly, outside any job, gets a placeholder: `progress` does nothing, `should_stop` is
    false, `log` writes to the application's logs, and `job` describes a first and only try with an ID of zeros.

    Raises:
        RotaError: Neither a job nor a task is running. A new thread belongs to the job only if it inherits its context
            variables, as with `asyncio.to_thread`.
    """
    context = CURRENT.get()
    if context is None:
        raise RotaError(
            "rota.current() was called outside a job or task. In a thread that a job has started, pass the context as "
            "an argument, or run the thread's function with contextvars.copy_context().run. A resource belongs to no "
            "job, because all jobs of a process share it."
        )
    return context


def tenant_or_inherited(given: str | None = None) -> str | None:
    """Returns the tenant that a call names, which may be `NO_TENANT`, or else that of the running job."""
    if given is not None:
        return given
    context = CURRENT.get()
    return None if context is None else context.job.tenant


def call_fields() -> dict[str, Any]:
    """Describes an exec call through the app. It shares slots with the job that makes it, and can leave that job."""
    context = CURRENT.get()
    if context is None:
        return {}
    return {"_attempt": Attempt(owner=context._owner()), "_leave": context._leave_of_caller()}


def start_connection_wait() -> shortage.JobWait | None:
    """See `shortage.StartWait`."""
    context = CURRENT.get()
    # A direct call of a task and the in-memory queue have no holder.
    if context is None or (host := context._host).holder is None:
        return None
    return shortage.JobWait(
        keep_lease=lambda: not host.must_stop() and host.progressed(None),
        may_repeat=context.job.max_tries > 1 and not host.handler.kind.at_most_once,
        timeout_s=inf if host.timeout is None else host.timeout.left_s,
    )
