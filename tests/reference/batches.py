"""The retention of batches and of their jobs."""

from datetime import datetime

from rota.model.ids import BatchId
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.rows import after


class ReferenceBatches(MemoryBatches):
    """Adds the deletion of closed batches."""

    def prune_batches(self, *, keep_s: float, limit: int = 1000, now: datetime | None = None) -> int:
        """Deletes batches closed over `keep_s` seconds ago, and expired throttle keys, at most `limit` of each."""
        at = self._rows.time(now)
        ended_before = after(at, -keep_s)
        closed = (one.id for one in self._batches.values() if one.ended_at and one.ended_at < ended_before)
        old = [batch_id for batch_id in closed if not self.keeps_jobs(batch_id)][:limit]
        expired = [key for key, (_, until) in self._enqueuer.throttled.items() if until < at][:limit]
        for batch_id in old:
            del self._batches[batch_id], self._follow_ups[batch_id]
        for key in expired:
            del self._enqueuer.throttled[key]
        return len(old) + len(expired)

    def keeps_jobs(self, batch_id: BatchId | None) -> bool:
        """Returns whether this batch protects its jobs from retention: it is open, or its follow-up is."""
        batch = None if batch_id is None else self._batches.get(batch_id)
        return batch is not None and (batch.ended_at is None or batch.then_id in self._rows.open)
