"""The errors that the console returns to its clients, and the HTTP status of each of Rota's errors."""

from msgspec import Struct

from rota import errors
from rota.console.accounts.errors import AccountError
from rota.formats.hints import ROTA
from rota.queue.monitor.fields import FilterError


class Problem(errors.RotaError):
    """A request cannot be served. The message is shown to the user.

    Attributes:
        status: The HTTP status.
        field: The parameter that is at fault, if there is one.
    """

    def __init__(self, status: int, message: str, *, field: str | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.field = field


class ErrorBody(Struct, frozen=True):
    """An error. `field` names the parameter that is at fault, if there is one."""

    error: str
    field: str | None = None


def invalid(field: str, reason: str) -> Problem:
    """Returns the error for an invalid parameter."""
    return Problem(400, f"Invalid {field}: {reason.rstrip('.')}.", field=field)


def unavailable(name: str, error: Exception) -> Problem:
    """Returns the error for one of several databases that cannot be used."""
    match error:
        case errors.SchemaError():
            reason = f"does not have the schema of this version of Rota. Run: {ROTA} migrate up --database {name}"
        case errors.DatabaseAway() | TimeoutError():
            reason = "is unavailable. The console recovers as soon as it is back."
        case _:
            reason = "cannot be used. The console's log has the reason."
    return Problem(503, f"The database {name} {reason}")


def timed_out(name: str | None = None) -> Problem:
    """Returns the error for a query that the database has cancelled. `name` is that of one of several databases."""
    database = "The database" if name is None else f"The database {name}"
    return Problem(503, f"{database} did not finish a query in time. Try again in a moment.")


def interrupted(problem: Problem, *, has_started: bool) -> Problem:
    """Adds to the error of an action whether it may have taken effect. A lost reply may be that of a commit."""
    effect = (
        "The action may have taken effect, so check before you repeat it." if has_started else "Nothing was changed."
    )
    return Problem(problem.status, f"{problem} {effect}")


def problem_of(error: Exception) -> Problem | None:
    """Returns the response for an error, or None if the error is a bug.

    The texts of database errors name hosts and users, so they go only to the log.
    """
    match error:
        case Problem():
            return error
        case AccountError():
            return Problem(error.status, str(error), field=error.field)
        case errors.WebhookError() | FilterError():
            return Problem(400, str(error), field=error.field)
        case errors.SchemaError():
            return Problem(503, f"The database schema does not match this version of Rota. Run: {ROTA} migrate up")
        case errors.DatabaseAway():
            return Problem(503, "The database is unavailable. The console recovers as soon as it is back.")
        case errors.DatabaseError() | errors.SettingsError() | errors.EmbeddedError():
            return Problem(503, "The console cannot use its database or its settings. Its log has the reason.")
        case errors.JobNotFound() | errors.BatchNotFound() | errors.DeviceNotFound() | errors.WebhookNotFound():
            return Problem(404, str(error))
        case errors.PayloadError() | errors.EnqueueError():
            return Problem(400, str(error))
    return None
