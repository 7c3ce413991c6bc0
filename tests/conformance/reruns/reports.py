"""Describes a story that has failed."""

from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def reported(title: str, **sections: list[str]) -> Iterator[None]:
    """Adds the lines of each section to an exception of the block."""
    try:
        yield
    except Exception as error:
        lines = [f"{title}: {error}"]
        for heading, section in sections.items():
            lines += [f"{heading.title()}:", *(f"    {line}" for line in section)]
        raise AssertionError("\n".join(lines)) from error
