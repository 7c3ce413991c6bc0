"""The retention of batches and of their jobs."""

from datetime import datetime

from rota.model.ids import BatchId
from rota.queue.job import State
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.rows import EPOCH, after


class ReferenceBatches(MemoryBatches):
    """Adds the deletion of closed batches."""

    def prune_batches(
        self, *, keep_s: float, scan_s: float | None = None, limit: int = 1000, now: datetime | None = None
    ) -> int:
        """Deletes batches closed over `keep_s` seconds ago, and expired throttle keys, at most `limit` of each."""
        at = self._rows.time(now)
        ended_before = after(at, -keep_s)
        closed = (one.id for one in self._batches.values() if one.ended_at and one.ended_at < ended_before)
        since = EPOCH if scan_s is None else after(ended_before, -scan_s)
        with_jobs = {row.batch_id for row in self._rows.open_and_ended()}
        scanned = (batch_id for batch_id in closed if self._batches[batch_id].ended_at >= since)
        old = [batch_id for batch_id in scanned if batch_id not in with_jobs and not self.keeps_jobs(batch_id)][:limit]
        expired = [key for key, (_, until) in self._enqueuer.throttled.items() if until < at][:limit]
        for batch_id in old:
            del self._batches[batch_id], self._follow_ups[batch_id]
            self._creators.pop(batch_id, None)
            self._polls.pop(batch_id, None)
        for key in expired:
            holder, _ = self._enqueuer.throttled.pop(key)
            self._dependencies.key_outcomes.pop(holder, None)
        return len(old) + len(expired)

    def keeps_jobs(self, batch_id: BatchId | None) -> bool:
        """Returns whether retention spares this batch's jobs: it is open, or its follow-up has not succeeded."""
        batch = None if batch_id is None else self._batches.get(batch_id)
        if batch is None:
            return False
        follow_up = self._rows.find(batch.then_id)
        return batch.ended_at is None or (follow_up is not None and follow_up.state is not State.DONE)
