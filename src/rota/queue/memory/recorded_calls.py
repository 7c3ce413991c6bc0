"""The calls between steps in memory: the equivalent of the table `recorded_calls` and its statements."""

from collections import defaultdict
from dataclasses import dataclass

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.recorded_calls import Likeness, RecordedCall, Reply, Request, different_call


@dataclass(slots=True)
class _Record:
    epoch: int
    position: int
    digest: str
    keys: str | None
    reply: Reply
    likeness: Likeness

    def is_like(self, call: RecordedCall) -> bool:
        """Returns whether other code has made this call, like the SQL function `recorded_digest`."""
        own, other = self.likeness, call.likeness
        if self.digest in other.digests:
            return True
        is_upgraded = own.version != other.version and not set(own.outlines).isdisjoint(other.outlines)
        return self.position == call.position and (is_upgraded or call.digest in own.digests)


class MemoryRecordedCalls:
    """The records by job and preceding step. This store knows no transactions, so no record needs a proof."""

    def __init__(self) -> None:
        self._records: defaultdict[tuple[JobId, str], list[_Record]] = defaultdict(list)

    def earlier_reply(self, request: Request, call: RecordedCall) -> Reply | None:
        """Returns the reply of an earlier run's equal call, like the SQL function `begin_call`.

        Raises:
            StepError: An earlier run has made a different call.
        """
        epoch, records = call.lease.epoch, self._records[call.lease.job_id, call.after_step]
        if call.since >= epoch:
            return None
        unused = [record for record in records if call.since <= record.epoch < epoch]
        equal = [record for record in unused if record.digest == call.digest]
        equal = equal or [record for record in unused if record.is_like(call)]
        if equal:
            record = min(equal, key=lambda one: (one.position != call.position, one.position))
            record.epoch, record.position = epoch, call.position
            return record.reply
        if call.keys is not None and any(one.keys == call.keys and one.epoch >= call.since for one in records):
            return None
        if call.is_strict and any(record.position == call.position for record in unused):
            raise different_call(request, call)
        return None

    def preceding_steps(self, job_id: JobId) -> list[str]:
        """Returns the steps of a job after which it has made a call."""
        return [name for (owner, name), records in self._records.items() if owner == job_id and records]

    def add(self, call: RecordedCall, reply: Reply) -> Reply:
        """Records a call, and returns its reply as it is stored."""
        reply = structs.replace(reply, proof=None)
        record = _Record(call.lease.epoch, call.position, call.digest, call.keys, reply, call.likeness)
        self._records[call.lease.job_id, call.after_step].append(record)
        return record.reply
