"""The rules for a job whose worker has died. `sweep.sql` decides whether the job is to blame.

A crash takes all jobs of a worker with it, and the database cannot see which one caused it. Each job counts the leases
that it has lost. It becomes a *suspect*, which workers run apart (`rota.worker.recovery.suspects`), before it can fail.
The exception is a job with `max_tries=1`, which any crash fails unless its kind has `at_most_once=False` written out
or is a chunk task.
If a whole container is killed, its next worker can raise both counts (`mark_suspects.sql`).

Progress resets the counts of a job with steps. A run that has finished a step and is then interrupted, by a crash, a
stall or a timeout, is the first try and at most the first crash. If it is suspended or given back, both counts are 0.
A run whose handler raises resets nothing. Otherwise, a faulty handler whose step names change on every run would repeat
its effects up to the limit on steps. That limit does bound the interruptions of such a handler.
"""

from dataclasses import dataclass
from typing import Final

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import Failure
from rota.queue.job import ClaimedJob

INTERRUPTED: Final = Failure("Interrupted")
NOT_REPEATED: Final = "The job was interrupted after it had started, and at_most_once forbids another run"


@dataclass(slots=True)
class CrashRecord:
    """The columns of an open job that schema/job_tables.sql describes."""

    crashes: int = 0
    solo_crashes: int = 0
    solo_epoch: int | None = None
    once_epoch: int | None = None
    redeliveries: int = 0


def is_strict(kind: KindSettings) -> bool:
    """Returns whether any crash fails the kind's jobs with one try. At-most-once jobs record their start instead."""
    return not (kind.repeats_only_try or kind.at_most_once)


def may_repeat(job: ClaimedJob, kind: KindSettings) -> bool:
    """Returns whether a job that has started may run again after a crash for which it is not to blame."""
    return not kind.at_most_once and (job.max_tries > 1 or kind.repeats_only_try)


def is_suspect(job: ClaimedJob) -> bool:
    """Returns whether a job must run apart. Most workers die for other reasons, so one crash is rarely enough."""
    return (job.crashes or 0) >= (1 if job.tries >= job.max_tries else 2)
