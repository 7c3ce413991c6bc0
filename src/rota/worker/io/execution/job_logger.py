"""`ctx.log`: a logger whose lines go where the program's logs go and, from `info` up, also stay with the job."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from rota.io.logs.log import Events, get_logger, redacted
from rota.io.logs.records import exc_info_of, traceback_of, traceback_text
from rota.queue.job import ClaimedJob
from rota.queue.payloads.codec import cut_text
from rota.worker.transitions import describe_error

TRACEBACK_BYTES_MAX: Final = 6000
"""Of a traceback, the end: it leaves room for the other fields of its line."""
_CALLERS: Final = ("rota.worker", "rota.queue", "rota.testing", "rota.contrib", "concurrent.futures", "asyncio")
"""The packages whose frames stand above a handler's."""

Keep = Callable[[str, str, dict[str, Any]], None]
"""Takes level, event and fields of a line."""

log = get_logger("rota.worker")


def _keep_nothing(_level: str, _event: str, _fields: dict[str, Any]) -> None:
    return None


@dataclass(frozen=True, slots=True)
class JobLogger(Events):
    """A logger bound to one run of a job.

    Attributes:
        own: the fields that its user bound.
        keep: where lines go that stay with the job.
    """

    own: Mapping[str, Any] = field(default_factory=dict)
    keep: Keep = _keep_nothing

    def bind(self, **fields: Any) -> "JobLogger":
        """The same logger with more fields."""
        return JobLogger(self.name, {**self.fields, **fields}, {**self.own, **fields}, self.keep)

    def _emit(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        if level >= logging.INFO:
            said = {**self.own, **fields}
            if exc_info := exc_info_of(said.pop("exc_info", None)):
                # The end of a traceback names the error.
                text = str(redacted(traceback_text(exc_info)))
                said["traceback"] = cut_text(f"{text}\n"[-TRACEBACK_BYTES_MAX:])
            # Without secrets, as every line (I10).
            kept = {key: redacted(value) for key, value in said.items()}
            self.keep(logging.getLevelName(level).lower(), event, kept)
        Events._emit(self, level, event, fields)


def job_events(job: ClaimedJob, *, keep: Keep) -> JobLogger:
    """The logger of a job."""
    bound = {"job_id": str(job.id), "kind": job.kind, "epoch": job.lease.epoch}
    return JobLogger("rota.job", bound, {}, keep)


def log_failure(job: ClaimedJob, error: BaseException, *, text: str | None = None) -> None:
    """Logs the exception that has ended a try; `text` replaces its one-line description."""
    # Error trackers send the local variables of each frame, and those above the handler hold the raw payload.
    entry = traceback_of(error)
    while entry is not None and str(entry.tb_frame.f_globals.get("__package__")).startswith(_CALLERS):
        entry = entry.tb_next
    log.error(
        "try failed", job_id=str(job.id), kind=job.kind, tries=job.tries, max_tries=job.max_tries,
        error=text or describe_error(error), exc_info=(type(error), error, entry),
    )  # fmt: skip
