"""Decides the calls for one claimed chunk, so that each job ends as it would alone. Pure.

A failed call with several jobs uses no try: its halves are called in turn, and a half that fails is split further. If
both halves fail, the cause may be an outage. One job is then called alone, as a *probe*. If that fails too, the others
return to the queue with a backoff, and are claimed in smaller chunks.

A call that reads a value on which its jobs differ has not failed. Each group that agrees becomes a chunk of its own.

    while jobs := splitter.next_call():
        ...  # Then `returned` or `ended`. Without either, as after a stop, the jobs that are left are called again.
"""

from collections.abc import Iterable, Sequence
from random import Random
from typing import Final

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.declarations.error_rules import error_rules
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, Release
from rota.worker.children.child_messages import RunEnded
from rota.worker.chunks.call_reads import groups_of
from rota.worker.completions import transitions
from rota.worker.completions.transitions import Write

BACKOFF_S_MIN: Final = 1.0
"""The least wait after an outage, even if the task retries at once."""
BACKOFF_S_MAX: Final = 5.0
"""The longest wait after the first halving, which each further one doubles. The jobs may well be healthy."""
SPLIT: Final = "A call with other jobs failed, so the job runs again in a smaller chunk"

_POSTPONING: Final = frozenset({"GiveBack", "Yield"})
"""The outcomes of a call that apply to all its jobs. They use no try and end no job."""

_Part = list[ClaimedJob]


class Splitter:
    """The jobs of one chunk that have no completion yet."""

    def __init__(self, jobs: Sequence[ClaimedJob], *, kind: KindSettings, random: Random) -> None:
        self._kind = kind
        self._random = random
        self._ready: list[_Part] = [list(jobs)]
        """The next calls, in order. The first stays here while it runs."""
        self._failed: list[_Part] = []
        """The parts whose call has failed, and that wait to be split."""
        self._groups: list[_Part] = []
        """The groups that have had no call yet. The last one is next."""
        self._failures = 0
        """The failed calls since the last split. From the third on, they are probes."""
        self._is_split = self._is_regrouped = False

    def __bool__(self) -> bool:
        return any(self._ready) or any(self._failed) or any(self._groups)

    def next_call(self) -> Sequence[ClaimedJob]:
        """Returns the jobs of the next call, or none if the chunk is over."""
        self._ready = [part for part in self._ready if part]
        self._failed = [part for part in self._failed if part]
        if not self._ready and self._failed:
            if self._failures >= 2:
                self._ready = [[self._take_probe()]]
            else:
                self._split(self._failed.pop())
        while not self._ready and self._groups:
            if group := self._groups.pop():
                self._ready, self._failures, self._is_split = [group], 0, False
        return tuple(self._ready[0]) if self._ready else ()

    def returned(self) -> None:
        """Records that the call has returned an entry for each job. The caller completes them."""
        del self._ready[0]
        self._failures = 0

    def ended(self, report: RunEnded) -> list[Write]:
        """Records that the call has ended with an error or an outcome. Returns the completions that this leads to."""
        jobs = self._ready.pop(0)
        if report.regroups:
            self._groups += reversed(groups_of(jobs, report.regroup_key, report.regroup_field))
            self._is_regrouped = True
            return []
        if report.outcome in _POSTPONING:
            self._failures = 0
            return [self._postpone(job, report, size=len(jobs)) for job in jobs]
        writes = []
        if len(jobs) == 1:
            writes.append(transitions.settle_child(jobs[0], kind=self._kind, ended=report, random=self._random))
            if self._is_about_the_item(jobs[0], report):
                self._failures = 0
                return writes
        elif self._is_split:
            self._failed.append(jobs)
        else:
            self._split(jobs)
            return []
        self._failures += 1
        if self._failures > 2:
            writes += self._back_off(report)
        return writes

    def remove(self, job_ids: Iterable[JobId]) -> None:
        """Leaves jobs out of all further calls. The caller completes them."""
        numbers = {job_id.int for job_id in job_ids}
        for part in (*self._ready, *self._failed, *self._groups):
            part[:] = [job for job in part if job.lease.job_id.int not in numbers]

    def release(self, *, except_current: bool = False) -> list[Release]:
        """Requeues the jobs that are left, to continue the split with their next claims."""
        kept = 1 if except_current else 0
        parts = [*self._ready[kept:], *self._failed, *self._groups]
        self._ready, self._failed, self._groups = self._ready[:kept], [], []
        if self._is_split:
            return [in_smaller_chunk(job, len(part)) for part in parts for job in part]
        if self._is_regrouped:
            # In a chunk of the same size, they would only be regrouped again.
            return [structs.replace(transitions.give_back(job), chunk_max=len(part)) for part in parts for job in part]
        return [transitions.give_back(job) for part in parts for job in part]

    def _is_about_the_item(self, job: ClaimedJob, report: RunEnded) -> bool:
        """Returns whether a job's run has ended in a way that no further try could change, which is no outage."""
        rules = error_rules(self._kind.retry_on, self._kind.fail_on)
        with_a_try_left = structs.replace(job, max_tries=job.tries + 1)
        return report.outcome in ("Cancelled", "Again") or transitions.fails_for_good(with_a_try_left, report, rules)

    def _split(self, jobs: _Part) -> None:
        middle = half_of(len(jobs))
        self._ready = [part for part in (jobs[:middle], jobs[middle:]) if part]
        self._failures, self._is_split = 0, True

    def _take_probe(self) -> ClaimedJob:
        """Chooses a job that can best spare a try. A fixed choice could be the same bad item every time."""
        jobs = [job for part in self._failed for job in part]
        most = max(job.max_tries - job.tries for job in jobs)
        probe = self._random.choice([job for job in jobs if job.max_tries - job.tries == most])
        self.remove([probe.id])
        return probe

    def _postpone(self, job: ClaimedJob, report: RunEnded, *, size: int) -> Write:
        write = transitions.settle_child(job, kind=self._kind, ended=report, random=self._random)
        if size == 1 or report.outcome == "Yield" or report.last or not isinstance(write, Release):
            return write
        # One item may be the cause, and must not hold the others back forever.
        wait_s = write.wait_s and min(write.wait_s, _longest_wait_s(self._halvings(job, half_of(size))))
        return structs.replace(write, chunk_max=half_of(size), wait_s=wait_s)

    def _back_off(self, report: RunEnded) -> list[Release]:
        """Requeues the jobs that are left. Those of one part get the same wait, so that they stay together."""
        parts, self._failed = [part for part in self._failed if part], []
        writes = []
        for part in parts:
            wait_s = self._backoff_s(part, report)
            writes += [in_smaller_chunk(job, len(part), wait_s=wait_s) for job in part]
        return writes

    def _backoff_s(self, part: _Part, report: RunEnded) -> float:
        """Returns the wait of a retry, for which each halving counts as a try."""
        depth = self._halvings(part[0], len(part))
        job = structs.replace(part[0], tries=depth, max_tries=depth + 1)
        after_s = report.facts["after_s"] if report.outcome in ("Retry", "Snooze") else None
        retry = transitions.failed_try(job, kind=self._kind, error=SPLIT, random=self._random, after_s=after_s)
        return max(BACKOFF_S_MIN, min(retry.wait_s, _longest_wait_s(depth)))

    def _halvings(self, job: ClaimedJob, size: int) -> int:
        """Returns how often a job's chunk was halved to get this size. The first chunk may not have been full."""
        full = size if self._kind.chunking is None else self._kind.chunking.size
        claims_without_a_try = job.lease.epoch - job.tries + 1
        return max(1, min((full // size).bit_length() - 1, claims_without_a_try))


def _longest_wait_s(halvings: int) -> float:
    return BACKOFF_S_MAX * 2.0 ** (halvings - 1)


def half_of(size: int) -> int:
    """Returns the size of the larger half."""
    return (size + 1) // 2


def in_smaller_chunk(job: ClaimedJob, chunk_max: int, *, wait_s: float | None = None) -> Release:
    """Requeues a job without using a try, because another job of its call may be to blame."""
    return structs.replace(transitions.give_back(job, wait_s=wait_s), reason=SPLIT, chunk_max=chunk_max)
