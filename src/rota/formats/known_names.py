"""Compares a typed name with the names that are in use."""

from collections.abc import Container, Iterable
lazy import difflib

from rota.formats.typed_names import trimmed


def meant(typed: str, known: Container[str]) -> str:
    """Returns a name without the spaces that were pasted with it, unless a known name has exactly these."""
    if typed in known:
        return typed
    return trimmed(typed) or typed


def shown(name: str) -> str:
    """Returns a name for a message, in quotes and with escapes if a part of it is invisible."""
    return name if name.isprintable() and name == trimmed(name) else repr(name)


def closest(name: str, known: Iterable[str]) -> str | None:
    """Returns the known name that a misspelled one is closest to, or None if none is close."""
    by_lower_case = {one.lower(): one for one in known}
    # Celery names a task `module.function`.
    for spelling in (name, name.rpartition(".")[2]):
        close = difflib.get_close_matches(spelling.lower(), by_lower_case, n=1)
        if close:
            return by_lower_case[close[0]]
    # So does Django, and a user may type only the function.
    by_function = {lower.rpartition(".")[2]: one for lower, one in by_lower_case.items()}
    close = difflib.get_close_matches(name.lower(), by_function, n=1)
    return by_function[close[0]] if close else None
