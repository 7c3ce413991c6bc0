"""Helpers for tests against a real database: run all due jobs, and assert what a connection has enqueued.

`drain` uses a real worker, which differs from production only in stopping when no work is left. The assertions read
through the caller's connection and transaction, so they see uncommitted jobs.
"""

import asyncio
import json
from collections.abc import Callable, Sequence
from typing import Any, Final, Unpack

from rota.app import App
from rota.app.declarations import KindOrHandler
from rota.formats.durations import Duration, to_seconds
from rota.io.posix_only import require_posix
from rota.io.postgres.statements import Statements
from rota.model.ids import Holder, JobId
from rota.queue.arguments.validation import DELAY_S_MAX
from rota.queue.client.io import adapters, joining
from rota.queue.declarations.registry import kind_of
from rota.queue.io.statements import queue_sql, queue_statements
from rota.queue.io.store import Store
from rota.queue.job import JobFilter, State
from rota.queue.pause import paused_of
from rota.settings import WEBHOOK_KIND
from rota.testing.added import Added, Wanted, check_enqueued, check_not_enqueued
from rota.testing.clock import unfrozen_loop
from rota.webhooks.io.client import SQL as WEBHOOK_SQL
from rota.webhooks.io.housekeeping import TARGETS_MAX
from rota.webhooks.io.kind import WebhookKind

DRAIN_S_MAX: Final = 60.0
POLL_S: Final = 0.02
"""How often `drain` checks whether work is left."""
_HAS_SCHEMA: Final = "SELECT true AS found WHERE to_regnamespace($1::text) IS NOT NULL"
READ_MAX: Final = 10_000
"""The most jobs of one kind that an assertion reads."""


async def drain(
    app: App, *, timeout_s: Duration = DRAIN_S_MAX, for_s: Duration = 0, replay_steps: bool = False
) -> None:
    """Runs a real worker in this process until none of the app's jobs is due or running.

    Jobs that are scheduled for later, are paused or wait for a signal stay in the queue. Webhooks are really sent,
    unless the setting `webhook_limit` is 0 or their target backs off.

    Args:
        app: The application. Its database must have Rota's schema.
        timeout_s: The longest time to wait.
        for_s: Skips this many seconds of delays, retries, sleeps and timeouts of waits, by changing their due times in
            the database. Schedules and the database's clock are not affected.
        replay_steps: Runs a task again from its first line after each step.

    Raises:
        AssertionError: Jobs are still due or running after `timeout_s`.
        ValueError: `for_s` is negative or longer than 100 years.
        SettingsError: A task or a setting is invalid.
        DatabaseError: The database cannot be used.
    """
    require_posix("rota.testing.drain starts a worker, which")
    timeout_s, left_s = to_seconds(timeout_s), to_seconds(for_s)
    if not 0 <= left_s <= DELAY_S_MAX:
        raise ValueError(f"Invalid for_s={for_s!r}: pass a time between 0 and 100 years.")
    with unfrozen_loop():
        await _refuse_uncommitted(app)
        await _drain(app, timeout_s=timeout_s, left_s=left_s, replay_steps=replay_steps)


async def _refuse_uncommitted(app: App) -> None:
    """The worker would not see the jobs of a Django `TestCase`, and would return at once."""
    if app._is_in_memory or (transactions := joining.transactions()) is None:
        return
    backend, schema = app._client.backend, app.settings.schema
    text = queue_sql("any_own_job.sql", schema)

    async def has_own_jobs() -> bool:
        return bool(await (await app._database()).fetch(text))

    # Django refuses the use of its connection in an event loop, but the driver does not.
    around = [each for each in transactions.around_loop() if each.alias == (backend._target().name or each.alias)]
    drivers = [each.connection for each in around if each.vendor == "postgresql"]
    found = any(
        adapters.fetch_on_sync(conn, _HAS_SCHEMA, [schema], schema=schema)
        and adapters.fetch_on_sync(conn, text, [], schema=schema)
        for conn in drivers
    )
    if found or await joining.attempt(has_own_jobs, is_write=False) == (True,):
        raise joining.endless_wait("a job in drain()")


async def _drain(app: App, *, timeout_s: float, left_s: float, replay_steps: bool) -> None:
    store = Store(await app._database(), served=app._served())
    kinds = [*app._taken(), *([WEBHOOK_KIND] if WebhookKind.of(app.settings) else [])]
    skipping = [name for name, handler in app._taken().items() if not handler.kind.is_periodic]
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                # A stopping worker may still enqueue the follow-up of a batch, which needs another worker.
                while not await _is_idle(store, kinds):
                    await _work(app, store, kinds, replay_steps=replay_steps)
                if left_s <= 0:
                    return
                next_s = await _next_due_s(store, skipping)
                skipped_s = left_s if next_s is None else min(left_s, max(0.0, next_s))
                await queue_statements(store.database).fetch("skip_time.sql", skipping, skipped_s)
                left_s -= skipped_s
    except TimeoutError:
        left = await store.page(JobFilter(kinds=tuple(kinds), states=(State.QUEUED, State.LEASED)), limit=10)
        shown = ", ".join(f"{row.kind} {row.id} {row.state}" for row in left)
        raise AssertionError(f"Jobs are still due or running after {timeout_s:g} s: {shown}.") from None


async def _work(app: App, store: Store, kinds: Sequence[str], *, replay_steps: bool) -> None:
    worker = app.worker()
    worker._executor.idle_runs.in_test = True
    worker._claimer.is_burst = True  # A chunk does not wait for further jobs.
    if replay_steps:
        worker._replay_steps()
    working = asyncio.create_task(worker.run())
    try:
        while not working.done() and not await _is_idle(store, kinds):
            # There is no notification when the last job ends, so this polls.
            await asyncio.wait([working], timeout=POLL_S)
        worker.stop()
        await working
    finally:
        if not working.done():
            working.cancel()
            await asyncio.gather(working, return_exceptions=True)


async def _next_due_s(store: Store, kinds: Sequence[str]) -> float | None:
    holder = Holder("rota.testing")
    first = await store.poll([], holder=holder)
    paused = paused_of(first.paused)
    others = [kind for kind in kinds if kind != WEBHOOK_KIND and not paused.holds(kind)]
    poll = await store.poll(others, holder=holder)
    due_s = min((wait_s for wait_s in (poll.next_due_s, poll.conditions_due_s) if wait_s is not None), default=None)
    if WEBHOOK_KIND not in kinds or paused.holds(WEBHOOK_KIND) or not first.webhooks:
        return due_s
    webhook_s = (await store.poll([WEBHOOK_KIND], holder=holder)).next_due_s
    if webhook_s is not None and webhook_s <= 0:
        # A delivery that waits for its target's backoff is as good as scheduled for later.
        targets = await Statements(store.database, WEBHOOK_SQL).fetch("due_targets.sql", None, TARGETS_MAX)
        webhook_s = min((target["wait_s"] if target["backs_off"] else 0.0 for target in targets), default=0.0)
    return min((wait_s for wait_s in (due_s, webhook_s) if wait_s is not None), default=None)


async def _is_idle(store: Store, kinds: Sequence[str]) -> bool:
    # A serializable sender leaves the wake-up of its job to a worker.
    await queue_statements(store.database).fetch("apply_dependency_changes.sql")
    schedule_due_s = (await store.poll([], holder=Holder("rota.testing"))).schedule_due_s
    if schedule_due_s is not None and schedule_due_s <= 0:
        return False
    next_due_s = await _next_due_s(store, kinds)
    if next_due_s is not None and next_due_s <= 0:
        return False
    return not await store.page(JobFilter(kinds=tuple(kinds), states=(State.LEASED,)), limit=1)


async def assert_enqueued_on(
    conn: Any, kind: KindOrHandler, *, count: int | None = None, schema: str = "rota", **wanted: Unpack[Wanted]
) -> list[Added]:
    """Asserts that an asynchronous connection sees matching jobs, including those of its open transaction.

    Errors of the database driver propagate unchanged.

    Args:
        conn: A connection of a type that `app.enqueue` accepts.
        kind: A task, or its name.
        count: The exact number of matching jobs. By default, at least one must match.
        schema: The PostgreSQL schema of Rota's tables.
        **wanted: The values to match: `payload`, `tenant`, `priority`, `dedupe_key`, `state`, `delay_s`, `queue` and
            `order_key`.

    Returns:
        The matching jobs, oldest first.

    Raises:
        AssertionError: The jobs do not match. The message lists what was enqueued.
        EnqueueError: The connection is not supported.
        SchemaError: The database does not have Rota's schema.
    """
    return check_enqueued(await _fetch_jobs(conn, kind, schema), kind, count=count, wanted=wanted)


async def assert_not_enqueued_on(
    conn: Any, kind: KindOrHandler, *, schema: str = "rota", **wanted: Unpack[Wanted]
) -> None:
    """Asserts that an asynchronous connection sees no matching job. The arguments are as for `assert_enqueued_on`."""
    check_not_enqueued(await _fetch_jobs(conn, kind, schema), kind, wanted=wanted)


def assert_enqueued_on_sync(
    conn: Any, kind: KindOrHandler, *, count: int | None = None, schema: str = "rota", **wanted: Unpack[Wanted]
) -> list[Added]:
    """Like `assert_enqueued_on`, for a synchronous connection of a type that `app.sync.enqueue` accepts."""
    return check_enqueued(_fetch_jobs_sync(conn, kind, schema), kind, count=count, wanted=wanted)


def assert_not_enqueued_on_sync(
    conn: Any, kind: KindOrHandler, *, schema: str = "rota", **wanted: Unpack[Wanted]
) -> None:
    """Like `assert_not_enqueued_on`, for a synchronous connection."""
    check_not_enqueued(_fetch_jobs_sync(conn, kind, schema), kind, wanted=wanted)


async def _fetch_jobs(conn: Any, kind: str | Callable[..., Any], schema: str) -> list[Added]:
    rows = await adapters.fetch_on(conn, _statement(schema), (kind_of(kind), READ_MAX), schema=schema)
    return [_added(row) for row in rows]


def _fetch_jobs_sync(conn: Any, kind: str | Callable[..., Any], schema: str) -> list[Added]:
    rows = adapters.fetch_on_sync(conn, _statement(schema), (kind_of(kind), READ_MAX), schema=schema)
    return [_added(row) for row in rows]


def _statement(schema: str) -> str:
    return queue_sql("jobs_of_kind.sql", schema)


def _added(row: adapters.Row) -> Added:
    return Added(
        JobId(row["id"]),
        row["kind"],
        row["tenant"],
        row["priority"],
        State(row["state"]),
        json.loads(row["payload"]),
        row["dedupe_key"],
        row["run_after"],
        row["created_at"],
        row["queue"],
        row["order_key"],
    )
