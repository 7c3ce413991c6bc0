"""Applies an operator's action to jobs by id.

The jobs are locked first and judged afterwards, so an action never changes a job that a worker has claimed in between.
"""

import contextlib
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any, Final

from msgspec import structs

from rota.errors import DatabaseAway
from rota.io.postgres.database import Connection, Database
from rota.model.ids import BatchId, JobId
from rota.queue.admin.actions import (
    REFUSALS,
    Action,
    ActionOutcome,
    ActionResult,
    Actor,
    Subject,
    is_built_in,
    is_periodic,
    outlasts_run_now,
    refusal,
    result_of,
)
from rota.queue.admin.cancel_confirmation import NotConfirmed, is_confirmed
from rota.queue.admin.cancel_plan import CancelPlan, as_applied, outcome_of_cancel
from rota.queue.admin.consequences import result_of_cancel, result_of_run_now
from rota.queue.admin.io.cancels import cancel_jobs, read_cancel_plans
from rota.queue.admin.io.statements import admin_statements
from rota.queue.history.retry_plan import NO_CHOICE, RetryPlan, StepChoice
from rota.queue.io.enqueue import close_batches
from rota.queue.io.pauses import name_pauses, pauses_holding
from rota.queue.io.retries import read_plans, retry_jobs
from rota.queue.io.rows import STATES, job_from_row
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.job import JobRow, RetryOutcome, State
from rota.queue.monitor.io.waits import WaitQueries
lazy from rota.queue.monitor.waits import Waiting

LOCK_WAITS_S: Final = (0.0, 0.02, 0.1, 0.3, 0.6)
"""The pause before each attempt to lock the jobs. Workers hold a row for milliseconds.

Waiting inside PostgreSQL instead could deadlock with an enqueue, which locks rows in the order of their keys.
"""
KEY_WAIT_MS: Final = 1000
"""How long a retry waits for an uncommitted job with the same key. Other keys stay locked meanwhile."""
CHUNK_MAX: Final = 500
"""The most jobs in one transaction, which then takes tens of milliseconds."""


@dataclass(slots=True)
class ActionTransaction:
    """A transaction in which actions are applied. `batches` are those that may have lost their last open job."""

    conn: Connection
    batches: set[BatchId] = field(default_factory=set)


class JobActions:
    """Retries, moves, cancels, deletes and expedites jobs on behalf of a user.

    Every method raises `DatabaseAway` if the database is unavailable, and `SchemaError` if the schema is missing.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self._sql = admin_statements(database)
        self._queue_sql = queue_statements(database)

    async def apply(
        self,
        action: Action,
        ids: Iterable[JobId],
        *,
        actor: Actor,
        to_queue: str | None = None,
        reason: str | None = None,
        force: bool = False,
        seen: str | None = None,
    ) -> list[ActionResult]:
        """Applies an action in one transaction, and returns a result for each distinct id, in the order given.

        Another tenant's job has the outcome `NOT_FOUND`. `apply_in` describes the options.
        """
        async with self.transaction() as transaction:
            return await self.apply_in(
                transaction, action, ids, actor=actor, to_queue=to_queue, reason=reason, force=force, seen=seen
            )

    async def plan_families(self, ids: Sequence[JobId], *, actor: Actor, force: bool = False) -> list[CancelPlan]:
        """Plans the cancellation of jobs and of their open descendants."""
        family = await self._queue_sql.fetch("descendants.sql", ids, force)
        targets = dict.fromkeys([*ids, *(row["id"] for row in family if row["is_open"])])
        return await read_cancel_plans(self._queue_sql.fetch, Action.CANCEL, targets, actor=actor, force=force)

    async def cancel_families(
        self, ids: Sequence[JobId], *, actor: Actor, reason: str, force: bool = False
    ) -> list[ActionResult]:
        """Cancels jobs and their descendants, also those that are added later. Returns the jobs that it has changed."""
        assert actor.tenant is None, "a descendant may belong to any tenant"
        plans = {plan.id: plan for plan in await self.plan_families(ids, actor=actor, force=force)}
        states = await Store(self._database).cancel(ids, children=True, reason=reason, force=force)
        return [
            result_of_cancel(as_applied(plans[job_id], state))
            if job_id in plans
            else ActionResult(job_id, outcome_of_cancel(state))
            for job_id, state in states.items()
        ]

    async def retry(
        self, job_id: JobId, choice: StepChoice, *, actor: Actor, check: Callable[[JobRow], None] | None = None
    ) -> ActionResult:
        """Retries one job. A choice that clears steps also applies to a queued job, such as one that is suspended.

        `check` gets the locked job, and may raise.
        """
        async with self.transaction() as transaction:
            if check is not None and (refused := await self._check(job_id, check, actor, transaction.conn)):
                return ActionResult(job_id, refused)
            (result,) = await self.apply_in(transaction, Action.RETRY, [job_id], actor=actor, choice=choice)
            if result.outcome is not ActionOutcome.QUEUED or not choice.clears:
                return result
            # `apply_in` has locked the job, and has checked that the actor may change it.
            return result_of((await self._retry(transaction, [job_id], choice))[job_id])

    async def retry_dependents(self, ids: Sequence[JobId], *, actor: Actor) -> dict[JobId, RetryPlan]:
        """Retries those jobs from `read_dependents` that can continue. Returns the plans with the actual outcomes."""
        fetch = self._queue_sql.fetch
        plans = await name_pauses(fetch, await read_plans(fetch, ids, dependents=ids))
        for result in await self.retry_ready(plans.values(), actor=actor):
            if result.outcome in REFUSALS:
                reason = REFUSALS[result.outcome]
                plans[result.id] = structs.replace(plans[result.id], outcome=RetryOutcome.BLOCKED, notes=[reason])
        return plans

    async def retry_ready(self, plans: Iterable[RetryPlan], *, actor: Actor) -> list[ActionResult]:
        """Retries the dependents that their plans would queue, in several transactions."""
        ready = [plan.id for plan in plans if plan.outcome is RetryOutcome.QUEUED]
        results = []
        for start in range(0, len(ready), CHUNK_MAX):
            chunk = ready[start : start + CHUNK_MAX]
            async with self.transaction() as transaction:
                results += await self.apply_in(transaction, Action.RETRY, chunk, actor=actor, are_dependents=True)
        return results

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[ActionTransaction]:
        """Opens a transaction for `apply_in`. After it commits, batches without an open job are closed."""
        async with self._database.transaction(lock_timeout_ms=KEY_WAIT_MS) as conn:
            transaction = ActionTransaction(conn)
            yield transaction
        if transaction.batches:
            # The action has succeeded. If this fails, the next worker to check closes the batches.
            with contextlib.suppress(DatabaseAway):
                await close_batches(self._queue_sql, transaction.batches, limit=len(transaction.batches), now=None)

    async def apply_in(
        self,
        transaction: ActionTransaction,
        action: Action,
        ids: Iterable[JobId],
        *,
        actor: Actor,
        states: Collection[State] = tuple(State),
        as_of: datetime | None = None,
        reason: str | None = None,
        force: bool = False,
        to_queue: str | None = None,
        choice: StepChoice = NO_CHOICE,
        are_dependents: bool = False,
        by_filter: bool = False,
        seen: str | None = None,
    ) -> list[ActionResult]:
        """Like `apply`, within a transaction. It skips jobs that are not in `states`, or that ended after `as_of`.

        `reason` is stored with a cancelled job. By default it names the actor. `force` skips its compensation.
        `to_queue` is the destination of a move, and `choice` applies to a retry. `are_dependents` says that the jobs
        are retried only because they have ended with another job, and `by_filter` that a filter has selected them.
        A cancellation or a deletion raises `NotConfirmed` if it would end other jobs than the user has `seen`.
        """
        results = {job_id: ActionResult(job_id, ActionOutcome.NOT_FOUND) for job_id in ids}
        accepted = []
        locked = await self._lock(list(results), actor.tenant, transaction.conn)
        later = [row["id"] for row in locked if action is Action.RUN_NOW and row["due"] is False]
        waits = await WaitQueries(self._database, conn=transaction.conn).waits_by_id(later)
        for row in locked:
            if refused := _refusal(action, row, actor, states, as_of, waits=waits.get(row["id"], ())):
                results[row["id"]] = ActionResult(row["id"], refused)
            else:
                accepted.append(row["id"])
        if not accepted:
            return list(results.values())

        match action:
            case Action.RETRY:
                dependents = accepted if are_dependents else ()
                plans = await self._retry(transaction, accepted, choice, dependents=dependents, by_filter=by_filter)
                applied = await self._with_holders(transaction, [*map(result_of, plans.values())], actor)
            case Action.RUN_NOW:
                applied = await self._run_now(transaction, accepted, in_backoff=sorted(waits.keys() & accepted))
            case Action.MOVE:
                assert to_queue is not None, "a move has a destination"
                moved = await self._move(transaction, accepted, to_queue=to_queue)
                applied = [ActionResult(job_id, ActionOutcome.MOVED) for job_id in moved]
            case Action.CANCEL | Action.DELETE:
                reason = reason or f"Cancelled by {actor.name}"
                applied = await self._cancel(
                    transaction, action, accepted, actor=actor, reason=reason, force=force, seen=seen
                )
        results |= {result.id: result for result in applied}
        return list(results.values())

    async def _check(
        self, job_id: JobId, check: Callable[[JobRow], None], actor: Actor, conn: Connection
    ) -> ActionOutcome | None:
        """Locks a job and passes it to `check`. Returns the reason if it cannot be locked."""
        locked = await self._lock([job_id], actor.tenant, conn)
        if not locked:
            return ActionOutcome.NOT_FOUND
        if refused := _not_locked(locked[0]):
            return refused
        (row,) = await self._queue_sql.fetch("show.sql", job_id, job_id, 1, conn=conn)
        check(job_from_row(row))
        return None

    async def _lock(self, ids: Sequence[JobId], tenant: str | None, conn: Connection) -> list[Any]:
        """Returns the rows of lock_jobs.sql, after several attempts for those that another transaction holds."""
        settled: list[Any] = []
        contended: list[Any] = []
        for wait_s in LOCK_WAITS_S:
            await self._database.pause(wait_s)
            contended = []
            spared = []
            if self._database.is_callers:
                spared = [row["id"] for row in await self._queue_sql.fetch("lock_queued.sql", ids, False, conn=conn)]
            for row in await self._sql.fetch("lock_jobs.sql", ids, tenant, spared, conn=conn):
                (contended if row["owned"] and row["state"] is None else settled).append(row)
            ids = [row["id"] for row in contended]
            if not ids:
                break
        return settled + contended

    async def _retry(
        self,
        transaction: ActionTransaction,
        ids: Sequence[JobId],
        choice: StepChoice,
        *,
        dependents: Sequence[JobId] = (),
        by_filter: bool = False,
    ) -> dict[JobId, RetryPlan]:
        fetch = partial(self._queue_sql.fetch, conn=transaction.conn)
        plans = await retry_jobs(fetch, ids, choice, dependents=dependents, by_filter=by_filter)
        return await name_pauses(fetch, plans)

    async def _with_holders(
        self, transaction: ActionTransaction, results: Sequence[ActionResult], actor: Actor
    ) -> list[ActionResult]:
        held = [result.id for result in results if result.outcome is ActionOutcome.KEY_HELD]
        rows = await self._sql.fetch("held_keys.sql", held, actor.tenant, conn=transaction.conn) if held else []
        holders = {row["id"]: row["holder"] for row in rows}
        return [structs.replace(result, holder=holders.get(result.id)) for result in results]

    async def _run_now(
        self, transaction: ActionTransaction, ids: Sequence[JobId], *, in_backoff: Sequence[JobId]
    ) -> list[ActionResult]:
        if in_backoff:
            # The retry of a queued job also ends the backoff of its steps.
            await self._retry(transaction, in_backoff, NO_CHOICE)
        moved = await self._move(transaction, ids, delay_s=0.0)
        pauses = await pauses_holding(self._database, moved, conn=transaction.conn)
        return [result_of_run_now(job_id, pauses.get(job_id, ())) for job_id in moved]

    async def _move(
        self,
        transaction: ActionTransaction,
        ids: Sequence[JobId],
        *,
        delay_s: float | None = None,
        to_queue: str | None = None,
    ) -> list[JobId]:
        conn = transaction.conn
        rows = await self._queue_sql.fetch("move.sql", sorted(ids), None, None, delay_s, to_queue, None, conn=conn)
        return [row["id"] for row in rows]

    async def _cancel(
        self,
        transaction: ActionTransaction,
        action: Action,
        ids: Sequence[JobId],
        *,
        actor: Actor,
        reason: str,
        force: bool,
        seen: str | None,
    ) -> list[ActionResult]:
        fetch = partial(self._queue_sql.fetch, conn=transaction.conn)
        plans = await read_cancel_plans(fetch, action, ids, actor=actor, force=force)
        if not is_confirmed(seen, plans):
            raise NotConfirmed
        # A job leaves the queue only by ending, which frees its key and keeps the error groups right.
        cancelled = await cancel_jobs(fetch, plans, reason=reason, at_commit=self._database.is_callers, force=force)
        transaction.batches |= cancelled.batches
        if deleted := sorted(plan.id for plan in cancelled.plans if plan.outcome is ActionOutcome.DELETED):
            await self._sql.fetch("delete.sql", deleted, conn=transaction.conn)
        return [result_of_cancel(plan) for plan in cancelled.plans]


def _not_locked(row: Any) -> ActionOutcome | None:
    if not row["owned"]:
        return ActionOutcome.NOT_OWNED
    return ActionOutcome.LOCKED if row["state"] is None else None


def _refusal(
    action: Action,
    row: Any,
    actor: Actor,
    states: Collection[State],
    as_of: datetime | None,
    *,
    waits: Sequence[Waiting],
) -> ActionOutcome | None:
    if refused := _not_locked(row):
        return refused
    state = STATES[row["state"]]
    if state not in states or (as_of is not None and row["finished_at"] is not None and row["finished_at"] > as_of):
        return ActionOutcome.STATE_CHANGED
    job = Subject(
        state,
        for_runner=row["for_runner"],
        built_in=is_built_in(row["kind"]),
        periodic=is_periodic(row["kind"], row["dedupe_key"]),
        due=row["due"],
        may_still_run=row["may_still_run"],
        batch_open=row["batch_open"],
        waiting=row["parked"] or outlasts_run_now(waits),
    )
    return refusal(action, job, actor=actor)
