"""Prints a line on the terminal for each run that ends, without its arguments or result, which may be secret."""

import logging

from rota.formats.durations import measured
from rota.io.logs import log
from rota.io.logs.records import has_level, has_program_handler
from rota.io.logs.short_lines import job_label
from rota.queue.history.tries import TryEnd
from rota.queue.job import Finish, Outcome
from rota.worker.completions.transitions import Write
from rota.worker.handlers.handler import PREFORK
from rota.worker.io.execution.job_run import JobRun


def show_end(run: JobRun, write: Write | None, *, took_s: float) -> None:
    """Prints how a run has ended, unless a log event reports that."""
    match write:
        case None | Finish(outcome=Outcome.FAILED):
            return
        case Finish(outcome=Outcome.DONE | Outcome.RETRY, how=None) if _celery_logs(run):
            return
        case Finish(outcome=Outcome.DONE):
            text = f"done in {took_s * 1000:.0f} ms" if took_s < 1 else f"done in {measured(took_s)}"
        case Finish(outcome=Outcome.RETRY):
            text = f"will retry in {measured(write.wait_s)}"
        case Finish(outcome=Outcome.CANCELLED):
            text = "cancelled"
        case _ if write.how is TryEnd.SUSPENDED:
            text = "suspended"
        case _:
            text = f"will run again in {measured(write.wait_s)}" if write.wait_s else "requeued"
    log.show(f"{job_label(run.job.kind, run.job.id)} {text}")


def _celery_logs(run: JobRun) -> bool:
    """Returns whether Celery logs the successes and retries of this task itself."""
    logger = logging.getLogger("celery.app.trace")
    is_written = logger.isEnabledFor(logging.INFO) and (has_program_handler(logger) or has_level(logger))
    return is_written and hasattr(run.handler.function, PREFORK)
