"""How a session recognises that its block ends because the job is suspended at a step, and has not failed."""

from typing import Final

SUSPENDING: Final = "The job is being suspended"
"""The message with which a suspension cancels the tasks of a handler."""


class Suspending(BaseException):
    """The base class of `rota.Suspended`, for packages that do not know about steps."""


def is_suspension(error: BaseException | None) -> bool:
    """Returns whether an exception is a suspension, or a cancellation that a suspension has caused."""
    return isinstance(error, Suspending) or (error is not None and error.args == (SUSPENDING,))
