"""Stores the output of a try's workspace commands in the job's log, and leaves most of that log to the handler."""

from typing import Final

from rota.interfaces.sessions import CommandProgress
from rota.io.logs.log import redacted
from rota.queue.history.tries import LOG_BYTES_MAX, LOG_LINES_MAX
from rota.worker.io.execution.logs.job_logger import Keep

FULL: Final = "further output of commands is not stored"


class CommandLog:
    """The output of one try."""

    def __init__(self, keep: Keep) -> None:
        self._keep = keep
        self._lines_left, self._bytes_left = LOG_LINES_MAX // 4, LOG_BYTES_MAX // 4

    def add(self, progress: CommandProgress) -> None:
        """Stores each new line as a record."""
        for line in progress.lines:
            if self._is_full():
                return
            self._lines_left -= 1
            self._bytes_left -= len(line.encode())
            self._keep("info", FULL if self._is_full() else f"{progress.op}: {redacted(line)}", {})

    def _is_full(self) -> bool:
        return min(self._lines_left, self._bytes_left) <= 0
