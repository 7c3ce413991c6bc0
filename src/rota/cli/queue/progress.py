"""The progress bar of the commands that handle many jobs."""

import contextlib
import sys
from collections.abc import Callable, Iterator

lazy from rich import progress
lazy from rich.console import Console


@contextlib.contextmanager
def progress_bar(label: str, *, total: int | None, hidden: bool = False) -> Iterator[Callable[[int], None]]:
    """Shows a bar on standard error during the block, if that is a terminal. Yields the function that advances it."""
    if hidden or not sys.stderr.isatty():
        yield lambda _: None
        return
    count = "{task.completed:,}"  # A template that rich fills in.
    if total is not None:
        count += f" of {total:,}"
    columns = (
        progress.TextColumn(label),
        progress.BarColumn(bar_width=None),
        progress.TextColumn(count),
        progress.TimeRemainingColumn(),
    )
    with progress.Progress(*columns, console=Console(stderr=True), transient=True, redirect_stdout=False) as bar:
        task = bar.add_task(label, total=total)
        yield lambda done: bar.advance(task, done)
