"""Builds sets from text tables, which are easier to read and to diff than lists of quoted names."""


def words(text: str) -> frozenset[str]:
    """Returns the whitespace-separated words of a text as a set."""
    return frozenset(text.split())
