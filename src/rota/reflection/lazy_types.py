"""Lets `typing.get_type_hints` resolve an annotation whose class is slow to import."""

from typing import ForwardRef


def lazy_type(module: str, name: str) -> ForwardRef:
    """Returns a stand-in for a class that is imported under `TYPE_CHECKING`. Resolving it imports the class."""
    return ForwardRef(f"__import__({module!r}, fromlist=[{name!r}]).{name}")
