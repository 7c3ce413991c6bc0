"""Tracks each completion from the end of its run until the database has confirmed it.

The executor calls `add`, which frees the job's slot and passes the completion to the completer. The completer calls
`confirm`, which drops the lease. In between, the completion is kept here so that the heartbeat thread can write it if
the event loop is blocked and the process has to exit.
"""

import asyncio
from collections import Counter
from collections.abc import Mapping
from typing import Final

from rota.io.logs.log import get_logger
from rota.model.ids import JobId
from rota.model.lease import Lease, Loss
from rota.queue.crashes import INTERRUPTED, NOT_REPEATED
from rota.queue.failures import Failure
from rota.queue.history.tries import EndReason, TryEnd
from rota.queue.job import ClaimedJob, Finish, Release, State, with_chunks
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.worker.claiming import prefetch
from rota.worker.claiming.events import Ended
from rota.worker.claiming.io.driver import ClaimLoop
from rota.worker.completions.transitions import Write
from rota.worker.handlers.handler import Handler
from rota.worker.io.completer import Completer
from rota.worker.io.exec_health import ExecHealth
from rota.worker.io.failure_reports import FailureReport, report_without_run
from rota.worker.io.leases.heartbeat import FinalWrites
from rota.worker.io.leases.overlap import OverlapReporter
from rota.worker.io.leases.table import LockedLeaseTable
lazy from rota.queue import unknown_arguments

UNKNOWN: Final = ("", None)

log = get_logger("rota.worker")


class PendingCompletions:
    """The completions of one worker that are not yet confirmed.

    Args:
        handlers: The handlers, by kind.
        claim_loop: Notified when other jobs may start.
        completer: Writes the completions.
        exec_health: Records where commands were interrupted. The completion of a failed try waits for that.
        leases: The lease table. A lease is dropped when its completion is confirmed.
        overlaps: Receives the end time of each run whose completion the database rejected.
        recorder: Records metrics, if given.
        reports: The executor's reports of failed runs. Each is removed when its completion is confirmed.

    Attributes:
        counts: The number of tries that were stopped, killed, snoozed or yielded, by how they ended.
    """

    def __init__(
        self,
        handlers: Mapping[str, Handler],
        *,
        claim_loop: ClaimLoop,
        completer: Completer,
        exec_health: ExecHealth,
        leases: LockedLeaseTable,
        overlaps: OverlapReporter,
        recorder: StatsRecorder | None,
        reports: dict[Lease, FailureReport],
    ) -> None:
        self._handlers = handlers
        self._chunk_kinds = {name for name, handler in handlers.items() if handler.kind.chunking}
        self._claim_loop = claim_loop
        self._completer = completer
        self._exec_health = exec_health
        self._leases = leases
        self._overlaps = overlaps
        self._recorder = recorder
        self._reports = reports
        self.counts: Counter[TryEnd] = Counter()
        self._in_flight: dict[Lease, tuple[str, Write]] = {}
        """The kind and completion of each run that was passed to the completer. Also read by the heartbeat thread.

        The key is the lease, because a requeued job can run and end again before its first completion is confirmed.
        """
        self._new: list[tuple[ClaimedJob, Write | None]] = []
        """The runs that ended in this iteration of the event loop. Also read by the heartbeat thread."""
        claim_loop.on_give_back = self._give_back_prefetched

    def add(self, job: ClaimedJob, write: Write | None) -> None:
        """Records that a run has ended. `write` is None if there is nothing to write, as when the lease is lost."""
        if not self._new:
            asyncio.get_running_loop().call_soon(self.flush)
        self._new.append((job, write))

    def flush(self) -> None:
        """Processes all runs that ended in this loop iteration together. No claim or write could start any sooner."""
        ended = [job for job, _ in self._new]
        writes, returned, planner = [], [], self._claim_loop.planner
        for job, write in self._new:
            if write is not None:
                self._in_flight[write.lease] = job.kind, write
                if write.failure is None:
                    writes.append(write)
                else:
                    writes += self._after_records(write)
                if type(write) is Release and write.wait_s is None:
                    returned.append(job.kind)
        # Only now, so that the heartbeat thread always finds a completion in at least one of the two.
        self._new = []
        kinds = {job.kind for job in ended}
        is_prefetching = planner.prefetcher.is_active
        more_soon = all(is_prefetching(kind) and not self._handlers[kind].kind.ends_alone for kind in kinds)
        self._completer.add(writes, more_soon=more_soon or planner.completes_soon(kinds))
        if returned:
            self._claim_loop.claimer.returned(returned)
        if self._claim_loop.waiting_handlers.polled:
            self._claim_loop.waiting_handlers.forget_ended()
        if self._chunk_kinds:
            # Only the head of a chunk holds a slot.
            ended = [job for job in ended if job._chunk or job.kind not in self._chunk_kinds]
        self._claim_loop.handle(Ended(ended))

    def _after_records(self, write: Write) -> list[Write]:
        """Returns the completion of a failed try, or holds it back until its interrupted commands are recorded."""
        health, work = self._exec_health, str(write.lease.job_id)
        health.try_failed(work)
        if not health.is_recording(work):
            return [write]
        stored = health.wait_for_records(work, lease_ends_at=self._leases.table.deadline(write.lease))
        self._completer.add_after(stored, write)
        return []

    def _give_back_prefetched(self, jobs: list[ClaimedJob]) -> None:
        batch = {job.lease: (job.kind, prefetch.give_back(job)) for job in with_chunks(jobs)}
        self._in_flight.update(batch)
        self._completer.add([write for _, write in batch.values()])

    def confirm(self, written: list[tuple[Write, State | None]]) -> None:
        """Processes written completions. A state of None means that the lease was lost and the write rejected."""
        done, kinds, requeued, continuing = State.DONE, set(), set(), set()
        for write, state in written:
            if write.how is not None:
                self.counts[write.how] += 1
            kind, _ = self._in_flight.pop(write.lease, UNKNOWN)
            kinds.add(kind)
            if state is done and type(write) is Finish:
                continue
            if state is State.FAILED:
                error, _ = _failure_of(write)
                if self._recorder is not None:
                    self._recorder.stats.failed(kind)
                log.warning("job failed", job_id=str(write.lease.job_id), kind=kind, error=error)
                self.report_failure(write, kind)
            elif self._reports:
                self._reports.pop(write.lease, None)
            if state is None:
                self._on_rejected(write.lease, kind)
            if prefetch.is_given_back(write):
                requeued.add(kind)
            elif not write.wait_s and isinstance(write, Finish) and write.payload is not None:
                # `Again` with a new state has more to do. Without one, it may be polling, and waits for the next poll.
                continuing.add(kind)
        if continuing:
            self._claim_loop.notify_due(continuing)
        self._leases.drop([write.lease for write, _ in written])
        self._claim_loop.written(kinds - {""}, requeued=requeued - {""})

    def report_failure(self, write: Write, kind: str) -> None:
        """Reports to Sentry that this completion has failed its job. Any thread may call it."""
        text, failure = _failure_of(write)
        if (report := self._reports.pop(write.lease, None)) is not None:
            report.send(text, failure)
        else:
            report_without_run(write.lease.job_id, kind, text, failure)

    def _on_rejected(self, lease: Lease, kind: str) -> None:
        if self._recorder is not None:
            self._recorder.stats.lost(Loss.TAKEN)
        log.warning(
            "job lost its lease to another server; stopped here",
            job_id=str(lease.job_id),
            kind=kind,
            epoch=lease.epoch,
        )
        ended_at = self._leases.ended_at(lease)
        if ended_at is not None:
            self._overlaps.add(lease, stopped_at=ended_at)

    # Called from the heartbeat thread before the process exits

    def add_to_final_writes(self, final: FinalWrites) -> FinalWrites:
        """Adds the pending completions to the final writes of the process.

        If the event loop is blocked, the completer may have taken a completion without sending it. If it was sent,
        writing it again changes nothing.
        """
        pending = [write for _, write in self._all().values()]
        ended = {write.lease for write in pending}
        return FinalWrites(
            [
                *(write for write in final.finishes if write.lease not in ended),
                *(write for write in pending if isinstance(write, Finish)),
            ],
            [
                *(write for write in final.releases if write.lease not in ended),
                *(write for write in pending if isinstance(write, Release)),
            ],
            final.killing,
        )

    def kind_of(self, job_id: JobId) -> str:
        """Returns the kind of a job with a pending completion, or an empty string if there is none."""
        return next((kind for lease, (kind, _) in self._all().items() if lease.job_id == job_id), "")

    def _all(self) -> dict[Lease, tuple[str, Write]]:
        new = {write.lease: (job.kind, write) for job, write in list(self._new) if write is not None}
        return new | dict(list(self._in_flight.items()))


def _failure_of(write: Write) -> tuple[str, Failure | None]:
    """Returns the error of a completion that has failed its job. The store has decided that for a `Release`."""
    if isinstance(write, Release):
        if write.end_reason is not EndReason.UNKNOWN_ARGUMENT:
            return NOT_REPEATED, INTERRUPTED
        write = unknown_arguments.as_failure(write)
    return write.error or "", write.failure
