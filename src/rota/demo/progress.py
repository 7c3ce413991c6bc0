"""Shows the progress of the demo's long steps."""

from typing import Final, Self

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn

from rota.io.clock import lease_clock

LINE_EVERY_S: Final = 10.0


class ProgressLine:
    """A bar below the demo's messages. Without a terminal, it prints a line every ten seconds instead."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._bar = Progress(
            BarColumn(bar_width=24),
            TextColumn("{task.description}"),
            console=console,
            transient=True,
            redirect_stderr=False,
        )
        self._task = self._bar.add_task("", total=1, visible=False)
        self._printed_at = lease_clock()

    def __enter__(self) -> Self:
        if self._console.is_interactive:
            self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._bar.live.stop()

    def show(self, text: str, fraction: float) -> None:
        """Shows a step, and how much of it is done."""
        self._bar.update(self._task, description=text, completed=fraction, visible=True)
        if not self._console.is_interactive and lease_clock() - self._printed_at >= LINE_EVERY_S:
            self._console.print(f"    {text}", soft_wrap=True, highlight=False)
            self._printed_at = lease_clock()
