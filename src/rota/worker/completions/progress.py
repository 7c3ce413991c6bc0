"""Prepares the completion of an interrupted run for the case that it has finished a step. Pure.

Only the store knows all steps of a run, so it decides. `rota.queue.crashes` has the rule.
"""

from random import Random
from typing import Final

from msgspec import structs

from rota.errors import JobTimeout
from rota.queue.declarations.error_rules import forbid_retry
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, Finish
from rota.worker.completions.raised import ancestries
from rota.worker.completions.tracebacks import class_name
from rota.worker.completions.transitions import Write, failed_try

_TIMEOUT: Final = JobTimeout("")
_INTERRUPTIONS: Final = frozenset({"Stalled", "HeartbeatFailed", "ChildDied", class_name(_TIMEOUT)})
"""The error classes of a try that did not end by the handler's own choice."""


def with_first_try_wait(
    write: Write, job: ClaimedJob, *, kind: KindSettings, random: Random, gone_in_s: float = 0.0
) -> Write:
    """Adds `first_try_wait_s` to the completion of a job with steps, if a later try than its first was interrupted.

    `gone_in_s` is as for `transitions.fenced_try`.
    """
    if not isinstance(write, Finish) or write.failure is None or write.failure.error_class not in _INTERRUPTIONS:
        return write
    if min(job.tries, job.max_tries) <= 1:
        return write
    timed_out = write.failure.error_class == class_name(_TIMEOUT)
    if timed_out and forbid_retry(ancestries(_TIMEOUT), retry_on=kind.retry_on, fail_on=kind.fail_on):
        return write
    first = failed_try(structs.replace(job, tries=1), kind=kind, error="", random=random)
    return structs.replace(write, first_try_wait_s=max(first.wait_s, gone_in_s), alone=False)
