"""Races: a statement is paused after taking its snapshot, while other statements commit.

Under READ COMMITTED, a statement reads rows as of its start but writes their current versions. These tests run a
modified copy of each statement, which waits for an advisory lock held by the test before it reads its first row.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

import asyncpg
import pytest

from rota.io.postgres.database import Database, Target
from rota.io.postgres.migrate import up
from rota.model.ids import Holder, JobId
from rota.model.lease import Lease, Renewal
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, JobRow, NewJob, Outcome, Release, Retried, State, Swept
from rota.queue.limits import Limits
from tests.conformance.queues import empty
from tests.postgres_servers import Server
from tests.statements import number_of

LOCK = 42
LEASE_S = 300.0
HOLDER = Holder("here:1:aa")
OTHER = Holder("there:2:bb")


GATE = f"(SELECT true FROM pg_advisory_xact_lock_shared({LOCK}))"
FIRST = {
    "cancel.sql": (".cancel_jobs(", ".held_cancel_jobs("),
    **dict.fromkeys(
        ("claim.sql", "claim_turns.sql"), ("unnest($kinds::text[],", f"unnest((SELECT $kinds::text[] WHERE {GATE}),")
    ),
    "disown.sql": ("WHERE o.state = 'leased'", f"WHERE {GATE} AND o.state = 'leased'"),
    "finish.sql": ("progress_after, number)\n)", f"progress_after, number)\n    WHERE {GATE}\n)"),
    "renew.sql": ("progress_after)\n)", f"progress_after)\n    WHERE {GATE}\n)"),
    "succeed.sql": ("($1, $2, $3)", f"((SELECT $1::uuid[] WHERE {GATE}), $2, $3)"),
    "retry.sql": ("CAST($1 AS text)", f"(SELECT $1::text WHERE {GATE})"),
}
"""Where to insert the wait in these statements. The others read the clock before any row, so they wait there."""
CLOCK = ("now()) AS now", f"(SELECT now() WHERE {GATE})) AS now")
HELD_CANCEL = f"""
DO $do$ BEGIN
    EXECUTE replace(replace(pg_get_functiondef('rota.cancel_jobs'::regproc), '.cancel_jobs(', '.held_cancel_jobs('),
                    'WHERE o.id = given.id FOR UPDATE', 'WHERE o.id = given.id AND {GATE} FOR UPDATE');
END $do$
"""
"""Copies the function that cancel.sql calls. The wait must be inside, because the function takes its own snapshot."""


class Held(Store):
    """A store whose statements wait for the advisory lock before they read a row."""

    def __init__(self, database: Database, **options: Any) -> None:
        super().__init__(database, **options)
        self._real_text, self._sql.text = self._sql.text, self._text

    def _text(self, name: str) -> str:
        text = self._real_text(name)
        if name == "apply_dependency_changes.sql":  # It precedes sweep.sql, and these jobs have no dependencies.
            return text
        old, new = (
            re.sub(r"\$([a-z]\w*)", lambda use: number_of(name, use[1]), part) for part in FIRST.get(name, CLOCK)
        )
        held = text.replace(old, new, 1)
        assert held != text or name in ("retry_facts.sql", "cancelled_again.sql"), f"{name} cannot be held"
        return held


class Race:
    """One job, a normal store, and a store whose statements are paused."""

    def __init__(self, store: Store, held: Held, gate: asyncpg.Connection) -> None:
        self.store = store
        self.held = held
        self._gate = gate
        self.job_id = JobId(UUID(int=0))

    async def queued(self, **options: Any) -> JobId:
        self.job_id = (await self.store.enqueue(NewJob("work", **options))).id
        return self.job_id

    async def leased(self, *, ago_s: float = 0.0, max_tries: int = 3) -> Lease:
        """Claims one job, as if `ago_s` seconds ago."""
        await self.queued(run_after=datetime(2000, 1, 1, tzinfo=UTC), max_tries=max_tries)
        claimed = await self.claim(self.store, now=datetime.now(UTC) - timedelta(seconds=ago_s))
        assert claimed == [Lease(self.job_id, 1)]
        return claimed[0]

    async def claim(self, store: Store, *, holder: Holder = OTHER, now: datetime | None = None) -> list[Lease]:
        return [job.lease for job in await store.claim([ClaimRequest("work", 10, LEASE_S, 3)], holder=holder, now=now)]

    async def meanwhile(self, slow: Awaitable[Any], *quick: Awaitable[Any]) -> Any:
        """Starts `slow`, runs the `quick` calls once it has its snapshot, then resumes it and returns its result."""
        await self._gate.execute("SELECT pg_advisory_lock($1)", LOCK)
        task = asyncio.ensure_future(slow)
        async with asyncio.timeout(10):
            while not await self._gate.fetchval(
                "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted "
                "AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
            ):
                assert not task.done(), "the slow statement was not held"
                await asyncio.sleep(0.002)
        for each in quick:
            await each
        assert not task.done()
        await self._gate.execute("SELECT pg_advisory_unlock($1)", LOCK)
        return await task

    async def row(self) -> JobRow:
        (row,) = await self.store.show(self.job_id)
        return row

    async def state(self) -> State:
        return (await self.row()).state


@pytest.fixture(scope="module")
def target(server: Server) -> Iterator[Target]:
    with server.database() as dsn:
        asyncio.run(up(Target(dsn)))
        yield Target(dsn)


@pytest.fixture
async def race(target: Target) -> AsyncIterator[Race]:
    database = Database(target, size=4)
    await database.start()
    gate = await asyncpg.connect(target.dsn)
    try:
        await empty(database)
        await gate.execute(HELD_CANCEL)
        yield Race(Store(database), Held(database), gate)
    finally:
        await gate.close()
        await database.stop()


End = Callable[[Store, Lease], Awaitable[dict[JobId, State]]]


def _retry(store: Store, lease: Lease) -> Awaitable[dict[JobId, State]]:
    return store.finish([Finish(lease, Outcome.RETRY)])


def _done(store: Store, lease: Lease) -> Awaitable[dict[JobId, State]]:
    return store.finish([Finish(lease, Outcome.DONE, result="1")])


def _succeed(store: Store, lease: Lease) -> Awaitable[dict[JobId, State]]:
    return store.finish([Finish(lease, Outcome.DONE)])


def _release(store: Store, lease: Lease) -> Awaitable[dict[JobId, State]]:
    return store.release([Release(lease)])


# A concurrent cancel


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("end", [_retry, _release])
async def test_cancel_during_a_requeue_is_honoured(race: Race, end: End) -> None:
    lease = await race.leased()
    written = await race.meanwhile(end(race.held, lease), race.store.cancel([lease.job_id], reason="Not wanted"))
    assert written == {lease.job_id: State.CANCELLED}
    row = await race.row()
    assert (row.state, row.last_error, row.cancel_asked_at) == (State.CANCELLED, "Not wanted", None)


async def test_a_cancel_during_the_sweep_takes_effect(race: Race) -> None:
    lease = await race.leased(ago_s=2 * LEASE_S)
    swept = await race.meanwhile(race.held.sweep(), race.store.cancel([lease.job_id], reason="Not wanted"))
    assert swept == [Swept(lease, "work", OTHER, State.CANCELLED, 1)]
    row = await race.row()
    assert (row.state, row.last_error) == (State.CANCELLED, "Not wanted")


async def test_cancel_during_a_renewal_is_reported(race: Race) -> None:
    lease = await race.leased()
    kept = await race.meanwhile(race.held.renew([Renewal(lease, LEASE_S, None)]), race.store.cancel([lease.job_id]))
    assert kept == {lease.job_id: True}


async def test_a_cancel_during_a_claim_wins(race: Race) -> None:
    job_id = await race.queued()
    assert await race.meanwhile(race.claim(race.held), race.store.cancel([job_id])) == []
    assert await race.state() is State.CANCELLED


# A concurrent sweep


@pytest.mark.ci
@pytest.mark.parametrize("end", [_retry, _done, _succeed, _release])
@pytest.mark.parametrize("max_tries", [1, 3])
async def test_completion_after_the_sweep_is_refused(race: Race, end: End, max_tries: int) -> None:
    lease = await race.leased(ago_s=2 * LEASE_S, max_tries=max_tries)
    assert await race.meanwhile(end(race.held, lease), race.store.sweep()) == {}
    row = await race.row()
    assert row.state is (State.FAILED if max_tries == 1 else State.QUEUED)
    assert (row.last_error or "").startswith("The lease ran out")


@pytest.mark.parametrize("end", [_done, _succeed])
async def test_completion_after_the_next_claim_is_refused(race: Race, end: End) -> None:
    lease = await race.leased(ago_s=2 * LEASE_S)
    assert await race.meanwhile(end(race.held, lease), race.store.sweep(), race.claim(race.store)) == {}
    assert (await race.row()).lease_epoch == 2


async def test_a_renewal_after_the_sweep_is_refused(race: Race) -> None:
    """The lease was valid when the renewal began, but the row has changed since."""
    lease = await race.leased()
    kept = await race.meanwhile(
        race.held.renew([Renewal(lease, LEASE_S, None)]),
        race.store.sweep(now=datetime.now(UTC) + timedelta(seconds=2 * LEASE_S)),
    )
    assert kept == {lease.job_id: None}, "the row changed during the statement, so the caller must retry"
    assert await race.store.renew([Renewal(lease, LEASE_S, None)]) == {}
    assert await race.state() is State.QUEUED


# Renewals, completions and claims during a sweep


async def test_a_renewal_during_the_sweep_keeps_the_job(race: Race) -> None:
    lease = await race.leased(ago_s=2 * LEASE_S)
    past = datetime.now(UTC) - timedelta(seconds=1.5 * LEASE_S)
    renewal = race.store.renew([Renewal(lease, 10 * LEASE_S, None)], now=past)
    assert await race.meanwhile(race.held.sweep(), renewal) == []
    assert await race.state() is State.LEASED


async def test_completion_during_the_sweep_wins(race: Race) -> None:
    lease = await race.leased(ago_s=2 * LEASE_S)
    assert await race.meanwhile(race.held.sweep(), _done(race.store, lease)) == []
    assert await race.state() is State.DONE


async def test_a_new_lease_during_the_sweep_is_left_alone(race: Race) -> None:
    await race.leased(ago_s=2 * LEASE_S)
    assert await race.meanwhile(race.held.sweep(), race.store.sweep(), race.claim(race.store)) == []
    row = await race.row()
    assert (row.state, row.lease_epoch) == (State.LEASED, 2)


async def test_two_sweeps_take_a_job_once(race: Race) -> None:
    await race.leased(ago_s=2 * LEASE_S, max_tries=1)
    assert await race.meanwhile(race.held.sweep(), race.store.sweep()) == []
    assert await race.state() is State.FAILED


# Claims


async def test_only_one_of_two_concurrent_claims_gets_the_job(race: Race) -> None:
    await race.queued()
    assert await race.meanwhile(race.claim(race.held, holder=HOLDER), race.claim(race.store)) == []
    row = await race.row()
    assert (row.leased_by, row.lease_epoch, row.tries) == (OTHER, 1, 1)


async def test_job_claimed_during_a_cancel_is_asked_to_stop(race: Race) -> None:
    job_id = await race.queued()
    assert await race.meanwhile(race.held.cancel([job_id]), race.claim(race.store)) == {job_id: State.LEASED}
    assert (await race.row()).cancel_asked_at is not None


async def test_completion_during_a_cancel_wins(race: Race) -> None:
    lease = await race.leased()
    assert await race.meanwhile(race.held.cancel([lease.job_id]), _done(race.store, lease)) == {}
    assert await race.state() is State.DONE


async def test_job_claimed_during_a_disown_is_found_by_the_next_one(race: Race) -> None:
    await race.queued()
    assert (
        await race.meanwhile(race.held.disown(OTHER, known=[], before=await race.store.clock()), race.claim(race.store))
        == 0
    )
    assert await race.state() is State.LEASED
    assert await race.store.disown(OTHER, known=[], before=await race.store.clock()) == 1


# Manual retries


async def test_retry_reports_a_job_claimed_meanwhile_as_leased(race: Race) -> None:
    job_id = await race.queued()
    result = await race.meanwhile(race.held.retry(job_id), race.claim(race.store))
    assert result == Retried(job_id, "leased")


async def test_concurrent_retries_both_report_queued(race: Race) -> None:
    lease = await race.leased()
    await race.store.finish([Finish(lease, Outcome.FAILED)])
    result = await race.meanwhile(race.held.retry(lease.job_id), race.store.retry(lease.job_id))
    assert result == Retried(lease.job_id, "queued")
    assert (await race.row()).tries == 0


async def test_slow_renewal_is_refused_once_a_claim_has_reused_its_slot(
    race: Race,
) -> None:
    """Otherwise the revived lease would exceed the fleet limit."""
    limits = Limits(fleet=1)
    await race.queued()
    await race.queued()
    (first,) = await race.store.claim_turns([ClaimRequest("work", 1, 1.0, 3, limits=limits)], holder=HOLDER)
    again = ClaimRequest("work", 1, LEASE_S, 3, limits=limits)
    claimed: list[Any] = []

    async def claim_when_over() -> None:
        assert await race.store.claim_turns([again], holder=OTHER) == []
        async with asyncio.timeout(30):
            while not claimed:
                claimed.extend(await race.store.claim_turns([again], holder=OTHER))
                await asyncio.sleep(0.02)

    kept = await race.meanwhile(race.held.renew([Renewal(first.lease, LEASE_S, None)]), claim_when_over())
    assert kept == {}
    assert len(claimed) == 1


async def test_claim_sees_a_step_that_was_stored_while_it_waited(race: Race) -> None:
    """Otherwise the job would not replay the step, and would run it again."""
    lease = await race.leased()
    step = "INSERT INTO rota.steps (job_id, name, type, state, number) VALUES ($1, 'a', 'step', 'done', 1)"
    (job,) = await race.meanwhile(
        race.held.claim_turns([ClaimRequest("work", 1, LEASE_S, 3, limits=Limits(fleet=9))], holder=HOLDER),
        race.store.database.fetch(step, lease.job_id),
        race.store.release([Release(lease)]),
    )
    assert job._has_steps


async def test_lease_that_is_being_renewed_counts_towards_the_limit(race: Race) -> None:
    """Its row is locked and may still be extended, so a claim must not reuse its slot."""
    limits = Limits(fleet=1)
    await race.queued()
    await race.queued()
    (first,) = await race.store.claim_turns([ClaimRequest("work", 1, 0.001, 3, limits=limits)], holder=HOLDER)
    again = ClaimRequest("work", 1, LEASE_S, 3, limits=limits)
    async with race.store.database.acquire() as conn, conn.transaction():
        await conn.execute("SELECT FROM rota.open_jobs WHERE id = $1 FOR UPDATE", first.id)
        assert await race.store.claim_turns([again], holder=OTHER) == []
    assert len(await race.store.claim_turns([again], holder=OTHER)) == 1
