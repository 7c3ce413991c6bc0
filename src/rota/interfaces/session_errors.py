"""Finds the errors of sessions behind an exception that a task has raised."""

from rota.errors import NotNow, SessionError


def session_causes(error: BaseException) -> list[SessionError]:
    """Returns the errors of sessions from which an error comes, or an empty list if it also has another cause.

    It looks into exception groups and follows `raise … from`. An error that merely occurred while that of a session
    was being handled has a cause of its own.
    """
    pending, seen, causes = [error], set[int](), list[SessionError]()
    while pending:
        current = pending.pop()
        if id(current) in seen:
            continue
        seen.add(id(current))
        if isinstance(current, BaseExceptionGroup):
            pending += current.exceptions
        elif isinstance(current, SessionError):
            causes.append(current)
        elif current.__cause__ is None or isinstance(current, NotNow):
            return []
        else:
            pending.append(current.__cause__)
    return causes


def is_bad_input(error: BaseException) -> bool:
    """Returns whether an error comes only from session failures of the class `input`."""
    causes = session_causes(error)
    return bool(causes) and all(cause.failure_class == "input" for cause in causes)
