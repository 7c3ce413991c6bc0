"""Formats durations for people. Machine-readable output carries the numbers instead."""


def duration(seconds: float) -> str:
    """Formats a duration in a suitable unit: `3 s`, `4 min`, `2 h`, `5 d`."""
    size = abs(seconds)
    if size < 120:
        return f"{size:.0f} s"
    if size < 7200:
        return f"{size / 60:.0f} min"
    if size < 172_800:
        return f"{size / 3600:.0f} h"
    return f"{size / 86_400:.0f} d"


def measured(seconds: float) -> str:
    """Formats a measured time like `duration`, but with one decimal below 10 seconds: `0.3 s`."""
    return f"{seconds:.1f} s" if abs(seconds) < 9.95 else duration(seconds)


def span(low_s: float, high_s: float) -> str:
    """Formats a range: `3 to 5 min`, `100 s to 3 min`, or `about 61 s` if both ends round to the same text."""
    low, high = duration(low_s), duration(high_s)
    number, _, unit = low.partition(" ")
    if low == high:
        return f"about {low}"
    return f"{number} to {high}" if high.endswith(f" {unit}") else f"{low} to {high}"
