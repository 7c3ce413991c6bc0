"""`on_failure` in memory: the equivalent of the table `failure_handlers` and the trigger `job_failed`."""

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any

import msgspec

from rota.model.ids import Holder
from rota.queue.declarations.kind_settings import OnFailure
from rota.queue.failures import CHAIN_MAX, PAYLOAD_BYTES_MAX, Failure, JobFailure, fingerprint
from rota.queue.job import JobRow, NewJob
from rota.queue.memory.enqueue import MemoryEnqueue


class MemoryFailures:
    """Enqueues the `on_failure` job of a job that has failed for good."""

    def __init__(self, enqueuer: MemoryEnqueue) -> None:
        self._enqueuer = enqueuer
        self._declared: dict[str | None, dict[str, OnFailure]] = {}

    def declare_on_failure(
        self, holder: Holder, kinds: Mapping[str, OnFailure], *, now: datetime | None = None
    ) -> None:
        """Stores the `on_failure` kind of each kind, for the jobs that this worker runs."""
        self._declared[holder] = dict(kinds)

    def job_failed(self, row: JobRow, failure: Failure, *, error: str | None, at: datetime) -> None:
        """Enqueues the job that the worker of the last try has declared, if any."""
        handler = self._declared.get(row.leased_by, {}).get(row.kind)
        if handler is None:
            return
        payload = row.payload or "{}"
        if _ends_chain(json.loads(payload)):
            return
        omitted = len(payload.encode()) > PAYLOAD_BYTES_MAX
        raw_payload = None if omitted else msgspec.Raw(payload)
        described = JobFailure(
            job_id=row.id,
            kind=row.kind,
            tenant=row.tenant,
            payload=raw_payload,
            error=error or "",
            error_class=failure.error_class,
            fingerprint=fingerprint(row.kind, failure),
            tries=row.tries,
            failed_at=at,
            payload_omitted=omitted,
        )
        text = msgspec.json.encode(described).decode()
        kind, priority = (handler, row.priority) if isinstance(handler, str) else handler
        job = NewJob(kind, text, priority, row.tenant, trace=row.trace, parent_id=row.id)
        self._enqueuer.enqueue_on_failure(job, row, at)


def _ends_chain(payload: Any) -> bool:
    """Returns whether this is the payload of the last `on_failure` job that may follow from one failure."""
    for _ in range(CHAIN_MAX - 1):
        if not isinstance(payload, dict):
            return False
        payload = payload.get("payload")
    return isinstance(payload, dict) and "failed_at" in payload
