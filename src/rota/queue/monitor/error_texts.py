"""Compares a job's last error with the conditions of a search."""

from typing import Final

from rota.queue.monitor.search import SearchFilter

MESSAGE_CHARS_MAX: Final = 500
"""The length of a message of an error group, which has to fit in a URL."""
_ONE_LINE: Final = str.maketrans("\r\n", "  ")


def message_of(error: str) -> str:
    """Returns an error as its group lists it. It is one line, because a form would change the line breaks."""
    return error[:MESSAGE_CHARS_MAX].translate(_ONE_LINE)


def error_matches(wanted: SearchFilter, error: str | None) -> bool:
    """Returns whether a job with this last error meets the conditions `error` and `message`."""
    if error is None:
        return not wanted.tests_error
    if wanted.message is not None and wanted.message != message_of(error):
        return False
    return wanted.error is None or _folded(wanted.error) in _folded(error)


def stored_part(wanted: SearchFilter) -> str | None:
    """Returns a text that the stored error of every match contains, for the database to preselect by."""
    text = wanted.message or wanted.error
    if text is None:
        return None
    # A mask, which is not stored, begins with a parenthesis.
    return (text.partition("(")[0] if wanted.hidden else text).translate(_ONE_LINE)


def _folded(text: str) -> str:
    return text.translate(_ONE_LINE).lower()
