"""The keyword options of `ctx.step`."""

from typing import Any, TypedDict

from rota.errors import StepError
from rota.formats.durations import Duration
from rota.queue.retry import RetryWaits
from rota.steps.arguments import checked_name


class StepOptions(TypedDict, total=False):
    """The options of a step, except `type`, which selects the overload. Each is a field of `StepCall`."""

    max_tries: int | None
    """How often the step is tried. It defaults to the job's `max_tries`."""
    retry: RetryWaits | None
    """The backoff between its tries. It defaults to the task's `retry`."""
    timeout_s: Duration | None
    """Fails a try that takes longer, with a `TimeoutError`. A coroutine is cancelled. A plain function runs in a thread
    and sees `should_stop`, and the try fails once it has returned. The time in which a call waits for an exec server
    or a runner does not count."""
    conn: Any
    """A connection to Rota's database, of a type that `app.enqueue` accepts. The function runs in a transaction on it,
    and the result is stored in that transaction. If the connection is already in a transaction, you commit it."""
    raises: type[Exception] | tuple[type[Exception], ...]
    """An exception class, or a tuple of them, that is an outcome like a result: it is stored and not retried. Every run
    gets a copy with the same class, and with `args` and attributes as decoded from JSON, by the annotations of the
    class. With `conn`, the function's changes are rolled back. A postponement, such as `NoSlot` or `Snooze`, is stored
    only if its class is named here, or a base class that is one too. The task must then catch it."""
    read_only: bool
    """Declares that the function has no effect. If a try times out or is cancelled, the job continues at once, without
    waiting for the function's thread. It cannot be combined with `conn`."""


def unknown_option(name: Any, option: str) -> StepError:
    """Returns the error for a keyword argument that `ctx.step` does not have."""
    known = ", ".join(StepOptions.__annotations__)
    return StepError(
        f"Step {checked_name(name)!r} has no option {option!r}: the options are {known} and type. "
        f"To pass it to the step's function, use functools.partial(function, {option}=…)."
    )
