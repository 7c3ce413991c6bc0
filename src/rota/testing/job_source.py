"""Carries out the calls of `app.jobs` in the in-memory queue."""

import json
from typing import Any, Final

from rota.errors import StepError
from rota.model.ids import JobId
from rota.queue.admin.actions import Action, ActionOutcome, ActionResult
from rota.queue.admin.bulk import selection, spared_runs
from rota.queue.admin.io.job_source import PROGRAM, Found
from rota.queue.admin.retry_order import awaited_first
from rota.queue.arguments.metadata import metadata_of
from rota.queue.history.retry_plan import StepChoice
from rota.queue.job import ENDED, JobRow
from rota.queue.memory.store import MemoryStore
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.monitor.waits import is_deferred
from rota.testing.steps import waits_of
from rota.testing.turns import rows_of

_REFUSALS: Final = {"held": ActionOutcome.KEY_HELD, "needs_choice": ActionOutcome.NEEDS_CHOICE}


class MemoryJobSource:
    """Implements `rota.queue.admin.io.job_source.JobSource` for the filters that `filter_of` returns."""

    def __init__(self, store: MemoryStore) -> None:
        self._store = store

    async def page(self, wanted: SearchFilter, *, limit: int, below: JobId) -> list[Found]:
        """Returns the newest matching jobs below an id."""
        jobs = [job for job in self._matching(wanted) if job.id < below][:limit]
        return [(job, waits_of(self._store.steps, job.id) if is_deferred(job) else ()) for job in jobs]

    async def count(self, wanted: SearchFilter) -> int:
        """Counts all matching jobs."""
        return len(self._matching(wanted))

    async def apply(
        self, action: Action, wanted: SearchFilter, *, choice: StepChoice, reason: str | None
    ) -> list[ActionResult]:
        """Retries or cancels all matching jobs."""
        selected = selection(action, wanted, actor=PROGRAM, as_of=self._store.clock())
        assert selected is not None, "`states_for` has checked the states"
        spared = spared_runs(self._store.passes(), wanted)
        ids = [job.id for job in self._matching(selected) if job.id not in spared]
        if action is Action.RETRY:
            return [ActionResult(one, self._retry(one, choice)) for one in awaited_first(ids, self._store.awaited(ids))]
        self._store.cancel(ids, reason=reason or f"Cancelled by {PROGRAM.name}")
        return [ActionResult(job_id, ActionOutcome.CANCELLED) for job_id in ids]

    def _retry(self, job_id: JobId, choice: StepChoice) -> ActionOutcome:
        try:
            retried = self._store.retry(
                job_id, from_step=choice.from_step, restart=choice.restart, keep_steps=choice.keep_steps
            )
        except StepError:
            return ActionOutcome.NO_SUCH_STEP
        if retried.outcome in _REFUSALS:
            return _REFUSALS[retried.outcome]
        (job,) = self._store.show(job_id)
        return ActionOutcome.CANCELLED_AGAIN if job.state in ENDED else ActionOutcome.RETRIED

    def _matching(self, wanted: SearchFilter) -> list[JobRow]:
        return [
            job
            for job in reversed(rows_of(self._store))
            if job.state in wanted.possible_states
            and (not wanted.kinds or job.kind in wanted.kinds)
            and wanted.tenant in (None, job.tenant or "")
            and (wanted.ids is None or job.id in wanted.ids)
            and all(_has(metadata_of(job.trace), match) for match in wanted.metadata)
            and all(_has(json.loads(job.payload or "{}"), match) for match in wanted.payload)
        ]


def _has(document: Any, match: PayloadMatch) -> bool:
    stored = document.get(match.path[0]) if isinstance(document, dict) else None
    if isinstance(stored, str):
        return stored == match.value
    if match.as_json is None:
        return False
    value = json.loads(match.as_json)
    return stored == value and isinstance(stored, bool) == isinstance(value, bool)
