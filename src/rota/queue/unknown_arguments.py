"""Decides how long a job waits for a newer worker, after one has found an argument that its task does not have. Pure.

The worker requeues the job as unstarted, with the end reason `UNKNOWN_ARGUMENT`. The store times the wait, because only
its clock spans several workers.
"""

import zlib
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.failures import INVALID_PAYLOAD, from_message
from rota.queue.job import Finish, Outcome, Release

WAIT_S: Final = 600.0
"""How long a job waits in all, which covers a rolling deploy."""
INTERVAL_S_MIN: Final = 1.0
INTERVAL_S_MAX: Final = 5.0
"""Workers claim a waiting job over a hundred times, so that a single new one among many old ones gets it."""
INTERVAL_SHARE: Final = 0.1
"""Between these bounds, the interval is this fraction of the time that the job has waited."""


def after_waiting(releases: Sequence[Release], waited_s: Mapping[JobId, float]) -> tuple[list[Release], list[Finish]]:
    """Returns the releases with their delays, and the failures that replace those whose wait is over.

    Args:
        releases: Any releases. Their order is kept.
        waited_s: For each job with an unknown argument, the time since a worker has first found it.
    """
    waiting, over = [], []
    for release in releases:
        waited = waited_s.get(release.lease.job_id)
        if waited is None:
            waiting.append(release)
        elif waited < WAIT_S:
            waiting.append(structs.replace(release, wait_s=_delay_s(release, waited)))
        else:
            over.append(as_failure(release))
    return waiting, over


def as_failure(release: Release) -> Finish:
    """Returns the completion of a job that has waited in vain."""
    failure = from_message(INVALID_PAYLOAD, release.reason or "")
    return Finish(release.lease, Outcome.FAILED, error=release.reason, failure=failure)


def _delay_s(release: Release, waited_s: float) -> float:
    interval_s = min(max(INTERVAL_S_MIN, waited_s * INTERVAL_SHARE), INTERVAL_S_MAX)
    # Without jitter, the job would become due just before the same worker's poll each time.
    jitter = zlib.crc32(f"{release.lease.job_id} {release.lease.epoch}".encode()) / 2**32
    return min(interval_s * (0.5 + jitter), WAIT_S - waited_s)
