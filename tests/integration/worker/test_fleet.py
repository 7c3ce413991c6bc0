"""Worker registration, roles, passes and pauses, against a real PostgreSQL."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

import rota
from rota.errors import EnqueueError, SettingsError
from rota.model.ids import Holder
from rota.model.lease import Lease
from rota.queue.fleet.origins import Module, Origins
from rota.queue.fleet.servers import Server
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, NewJob, State
from rota.queue.periodic import Declared, PeriodicRow, key_of
from rota.version import __version__
from rota.worker.io import registration as registration_module
from rota.worker.io.registration import Registration
from tests.claims import AS_WORKER
from tests.integration.worker.test_worker import Bench, bench, made_bench, until, working

__all__ = ["bench"]

WAIT_S = 60.0
DEAD_SERVER = Server(Holder("gone:1:aa"), "gone", 1, "1", "all", kinds={}, passes={})


@asynccontextmanager
async def refreshing_always(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    """Makes workers refresh their registration at every poll."""
    with monkeypatch.context() as patch:
        patch.setattr(registration_module, "SEEN_EVERY_S", 0.0)
        yield


async def wait_until_ran(bench: Bench, name: str) -> None:
    """Waits until a handler has recorded this name."""
    await until(lambda: name in bench.ran, what=name, within_s=WAIT_S)


def declare_recording(bench: Bench, *kinds: str, **options: Any) -> None:
    """Declares handlers that record their kind when they run."""

    def make(kind: str) -> None:
        @bench.app.job(kind, **options)
        async def handler(ctx: rota.Context) -> None:
            bench.ran.append(kind)

    for kind in kinds:
        make(kind)


# Servers


async def test_a_worker_is_registered_while_it_runs(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    go = asyncio.Event()

    @bench.app.job(limit=3)
    async def work(ctx: rota.Context) -> None:
        await go.wait()

    declare_recording(bench, "off", limit=0)
    bench.app.every(hours=1, name="hourly")(lambda: None)
    async with refreshing_always(monkeypatch), working(bench.app) as worker:

        async def mine() -> Any:
            return await bench.store.servers()

        (row,) = await until(mine, what="its row")
        assert (row.holder, row.version, row.role, row.live, row.draining) == (
            worker.holder,
            __version__,
            "all",
            True,
            False,
        )
        assert (row.kinds, row.passes) == (
            {"work": 3, "hourly": 1},
            {"hourly": Declared("every 3600 s")},
        )
        await bench.app.enqueue(work)

        async def runs() -> bool:
            (now,) = await bench.store.servers()
            return now.running == {"work": 1} and now.seen_at > row.seen_at

        await until(runs, what="the running job")
        worker.stop()

        async def drains() -> bool:
            (now,) = await bench.store.servers()
            return now.draining

        await until(drains, what="the drain")
        go.set()
    assert await bench.store.servers() == []


async def test_a_lost_registration_is_restored(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """A database crash empties unlogged tables."""
    declare_recording(bench, "work")
    async with refreshing_always(monkeypatch), working(bench.app):
        await until(bench.store.servers, what="the row")
        await bench.conn.execute("TRUNCATE rota.servers")
        await until(bench.store.servers, what="the row again")


@pytest.mark.ci
async def test_a_worker_whose_polls_fail_stops_refreshing_and_recovers(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every poll fails for a while. A worker counts as live only if it could take a job."""
    declare_recording(bench, "work")
    async with refreshing_always(monkeypatch), working(bench.app):
        await until(bench.store.servers, what="the row")
        await bench.conn.execute("ALTER TABLE rota.open_jobs RENAME TO away")
        # A poll in flight may still finish. All later ones fail.
        (before,) = await bench.store.servers()

        async def silent() -> bool:
            nonlocal before
            last, (before,) = before, await bench.store.servers()
            await asyncio.sleep(1)
            return last.seen_at == before.seen_at

        await until(silent, what="no more heartbeats", within_s=WAIT_S)
        await bench.conn.execute("ALTER TABLE rota.away RENAME TO open_jobs")
        await bench.app.enqueue("work")
        await wait_until_ran(bench, "work")


async def test_a_busy_worker_recovers_the_jobs_of_a_dead_one(bench: Bench) -> None:
    """Recovery needs neither an idle nor a restarted worker, and does not depend on `rota.servers`."""
    go = asyncio.Event()

    @bench.app.job(limit=1)
    async def long(ctx: rota.Context) -> None:
        bench.ran.append("long")
        await go.wait()

    declare_recording(bench, "work")
    job = await bench.app.enqueue("work")
    (lost,) = await bench.store.claim([ClaimRequest("work", 1, 1.0, 3)], holder=DEAD_SERVER.holder)
    await bench.store.serve(DEAD_SERVER, running={"work": 1})
    async with working(bench.app):
        await bench.app.enqueue(long)
        await wait_until_ran(bench, "long")
        assert (await bench.ends(job.id)).tries == 2
        assert "work" in bench.ran
        go.set()
    assert await bench.store.renew([]) == {} and lost.lease == Lease(job.id, 1)


class _Ahead(Store):
    """A store whose database clock appears to be `ahead_s` ahead."""

    ahead_s = 0.0

    async def serve(self, *args: Any, **options: Any) -> datetime:
        return await super().serve(*args, **options) + timedelta(seconds=self.ahead_s)


async def test_leases_are_corrected_when_the_database_clock_is_set_back(bench: Bench) -> None:
    """This happens when a worker starts, and when it sees the clock go back."""
    store = _Ahead(bench.store.database)
    registration = Registration(store, replace(DEAD_SERVER, kinds={"work": 1}), random=Random(1))
    left = "SELECT extract(epoch FROM lease_until - now())::integer FROM rota.open_jobs"

    async def be_claimed_ahead() -> None:
        await bench.value(
            "UPDATE rota.open_jobs SET state = 'leased', leased_by = 'gone', lease_epoch = 1, "
            "heartbeat_at = now() + interval '5 h', lease_until = now() + interval '5 h 60 s' "
            f"WHERE {AS_WORKER} RETURNING 1"
        )

    await store.enqueue(NewJob("work"))
    await be_claimed_ahead()
    await registration.refresh({}, now=True)
    assert 50 <= await bench.value(left) <= 60
    await be_claimed_ahead()
    store.ahead_s = 5 * 3600.0
    await registration.refresh({}, now=True)
    assert await bench.value(left) > 3600
    store.ahead_s = 0.0
    await registration.refresh({}, now=True)
    assert 50 <= await bench.value(left) <= 60


# Roles


async def test_a_worker_takes_the_kinds_of_its_role(migrated_dsn: str) -> None:
    async with made_bench(migrated_dsn, role=("builds", "api"), roles={"api": ("mail",)}) as bench:
        declare_recording(bench, "build", queue="builds")
        declare_recording(bench, "mail", "other")
        bench.app.every(seconds=1, name="sweep", queue="builds", first_after_s=0)(lambda: bench.ran.append("sweep"))
        bench.app.every(seconds=1, name="retention", first_after_s=0)(lambda: bench.ran.append("retention"))
        other = await bench.app.enqueue("other", priority=9)
        async with working(bench.app):
            for kind in ("build", "mail"):
                await bench.app.enqueue(kind)
            for kind in ("build", "mail", "sweep"):
                await wait_until_ran(bench, kind)
            (row,) = await bench.store.servers()
            assert (row.role, set(row.kinds)) == ("builds, api", {"build", "mail", "sweep"})
            # It reports all passes in its code, whatever its role.
            assert set(row.passes) == {"sweep", "retention"}
            assert [orphan.kind for orphan in await bench.store.orphan_kinds()] == ["other", "retention"]
        assert (await bench.row(other.id)).state is State.QUEUED
        assert not {"other", "retention"} & {*bench.ran}


async def test_an_unknown_role_prevents_the_start(migrated_dsn: str) -> None:
    async with made_bench(migrated_dsn, role=("builds",)) as bench:
        declare_recording(bench, "work")
        with pytest.raises(SettingsError, match="'builds'"):
            bench.app.worker()
    with pytest.raises(SettingsError, match="has the queue 'all'"):
        declare_recording(bench, "more", queue="all")
        bench.app._handlers  # noqa: B018


async def test_a_kind_without_a_worker_is_logged_once(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    registration = Registration(bench.store, replace(DEAD_SERVER, kinds={"work": 1}), random=Random(1))
    events: list[tuple[str, str]] = []

    def record(event: str, *, kind: str, **_: Any) -> None:
        events.append((event, kind))

    monkeypatch.setattr(registration_module, "log", SimpleNamespace(warning=record, info=record))
    await bench.app.enqueue("lonely")
    await bench.app.enqueue("work")
    await registration.refresh({}, now=True)
    assert events == [], "workers that start with it may not have registered yet"
    for _ in range(3):
        await registration.refresh({}, now=True)
    assert events == [("no live server takes this kind", "lonely")]
    await bench.app.enqueue("left", queue="mail")
    await bench.conn.execute("DELETE FROM rota.open_jobs WHERE kind = 'lonely'")
    await registration.refresh({}, now=True)
    assert events[1:] == [
        ("no live server takes this kind", "left"),
        ("a live server takes this kind again, or its work is gone", "lonely"),
    ]


# Passes


async def passes(store: Store) -> dict[str, PeriodicRow]:
    return {row.name: row for row in await store.passes()}


def app_in(module: str) -> Origins:
    return Origins(app=(Module(module, f"srv.{module}"),), modules=())


async def open_runs(bench: Bench, name: str) -> int:
    return await bench.value("SELECT count(*) FROM rota.open_jobs WHERE dedupe_key = $1", key_of(name))


@pytest.mark.ci
async def test_a_pass_runs_on_schedule_and_one_run_at_a_time(bench: Bench) -> None:
    """With two workers and failing tries, each run is still due one interval after the previous one."""
    dues: list[datetime] = []

    @bench.app.every(seconds=1, retry=rota.Fixed(0.0), max_tries=2)
    async def tick(ctx: rota.Context, run: rota.PassRun) -> None:
        assert await open_runs(bench, "tick") == 1
        dues.append(run.due_at)
        if len(dues) % 2:
            raise RuntimeError("no luck")

    began = datetime.now(UTC)
    async with working(bench.app), working(bench.app):
        await until(lambda: len(dues) >= 6, what="three runs of two tries", within_s=WAIT_S)
    assert min(dues) - began > timedelta(seconds=0.8), "never at once"
    firsts = dues[::2]
    assert dues[1::2] == firsts[: len(dues) // 2], "the second try is the same run"
    assert all((later - earlier) % timedelta(seconds=1) == timedelta(0) for earlier, later in pairwise(firsts))
    assert len(set(firsts)) == len(firsts)
    assert await open_runs(bench, "tick") == 1


@pytest.mark.ci
async def test_a_permanently_failed_run_is_followed_by_the_next(bench: Bench) -> None:
    @bench.app.every(seconds=1, first_after_s=0)
    async def tick(ctx: rota.Context) -> rota.Fail:
        bench.ran.append("tick")
        return rota.Fail("no luck")

    async with working(bench.app):
        await until(lambda: len(bench.ran) >= 2, what="two runs", within_s=WAIT_S)
    assert await bench.value("SELECT count(*) FROM rota.jobs WHERE state = 'failed'") == len(bench.ran)
    assert await open_runs(bench, "tick") == 1


@pytest.mark.ci
async def test_an_overdue_periodic_task_runs_once_when_the_worker_starts(bench: Bench) -> None:
    """Runs that were missed while no worker was running are not made up."""

    @bench.app.every(hours=1)
    async def hourly(ctx: rota.Context) -> None:
        bench.ran.append("hourly")

    async with working(bench.app):
        await until(lambda: passes(bench.store), what="the pass")
    assert bench.ran == []
    await bench.conn.execute("UPDATE rota.passes SET due_at = due_at - interval '10 hours'")
    await bench.conn.execute("UPDATE rota.open_jobs SET run_after = run_after - interval '10 hours'")
    async with working(bench.app):
        await wait_until_ran(bench, "hourly")

        async def next_one() -> PeriodicRow | None:
            row = (await passes(bench.store))["hourly"]
            return row if row.open_state == "queued" and row.due_at > row.now else None

        row = await until(next_one, what="the next run")
    assert bench.ran == ["hourly"]
    assert row.due_at - row.now <= timedelta(hours=1)


async def test_a_cancelled_run_is_skipped(bench: Bench) -> None:
    server = replace(DEAD_SERVER, passes={"hourly": Declared("every 3600 s")})
    registration = Registration(bench.store, server, random=Random(1))
    await registration.refresh({}, now=True)
    before = (await passes(bench.store))["hourly"]
    assert before.open_id is not None
    await bench.app.cancel(before.open_id)
    await registration.refresh({}, now=True)
    after = (await passes(bench.store))["hourly"]
    assert after.due_at == after.open_run_after == before.due_at + timedelta(hours=1)


async def test_stored_periodic_tasks_match_the_declarations_of_live_workers(bench: Bench) -> None:
    """Passes are added, changed and removed. Two versions side by side do not undo each other's changes."""

    def server(holder: str, **declared: str) -> Registration:
        schedules_by_name = {name: Declared(schedule) for name, schedule in declared.items()}
        facts = replace(DEAD_SERVER, holder=Holder(holder), passes=schedules_by_name)
        return Registration(bench.store, facts, random=Random(1), gone_s=0.5, origins=app_in("shop"))

    async def schedules() -> dict[str, str]:
        return {name: row.schedule for name, row in (await passes(bench.store)).items() if row.removed_at is None}

    old = server("a:1:old", hourly="every 3600 s", daily="every 86400 s")
    await old.refresh({}, now=True)
    assert await schedules() == {"hourly": "every 3600 s", "daily": "every 86400 s"}
    new = server("b:1:new", hourly="every 1800 s", nightly="cron 0 3 * * * Europe/Berlin")
    both = {"hourly": "every 1800 s", "daily": "every 86400 s", "nightly": "cron 0 3 * * * Europe/Berlin"}
    for registration in (new, old, new, old):
        await registration.refresh({}, now=True)
        assert await schedules() == both
    hourly = (await passes(bench.store))["hourly"]
    assert hourly.due_at == hourly.open_run_after and hourly.due_at - hourly.now <= timedelta(minutes=30)

    await old.leave()
    await new.refresh({}, now=True)
    assert (await passes(bench.store))["daily"].missing_since is not None
    assert await schedules() == both, "the deploy may still be rolled back"

    async def removed() -> bool:
        await new.refresh({}, now=True)
        return "daily" not in await schedules()

    await until(removed, what="the end of the pass")
    row = (await passes(bench.store))["daily"]
    assert (row.open_id, await open_runs(bench, "daily"), await open_runs(bench, "hourly")) == (None, 0, 1)
    cancelled = await bench.value("SELECT last_error FROM rota.ended_jobs WHERE kind = 'daily'")
    assert cancelled == "The schedule daily is no longer in the program's code"

    due_at = row.due_at
    await server("c:1:old", daily="every 86400 s").refresh({}, now=True)
    back = (await passes(bench.store))["daily"]
    assert (back.removed_at, back.due_at) == (None, due_at), "the run that is still to come is not skipped"
    assert await open_runs(bench, "daily") == 1


async def start_worker(bench: Bench, app: str | None, *names: str, task: str = "other") -> Registration:
    """Registers a worker that removes passes at once. Like one of the previous release, it may store no app."""
    declared = dict.fromkeys(names, Declared("every 3600 s"))
    server = replace(DEAD_SERVER, holder=Holder(f"{app}:1:a"), kinds={task: 1}, passes=declared)
    worker = Registration(bench.store, server, random=Random(1), gone_s=0, origins=app_in(app) if app else None)
    await worker.refresh({}, now=True)
    return worker


@pytest.mark.parametrize(
    ("declared_by", "survivor", "task", "is_kept"),
    [
        pytest.param(["shop"], "shop", "other", False, id="its own app"),
        pytest.param(["shop"], "crm", "other", True, id="another program"),
        pytest.param(["shop"], None, "other", True, id="a worker without an app"),
        pytest.param(["shop", "store"], "store", "other", False, id="renamed earlier"),
        pytest.param(["shop"], "store", "hourly", False, id="renamed now, and the task stays"),
        pytest.param([None], "crm", "other", True, id="stored without an app"),
        pytest.param([None], "shop", "hourly", False, id="stored without an app, and the task stays"),
        pytest.param([None, "shop", None], "shop", "other", False, id="declared since the upgrade"),
    ],
)
async def test_a_worker_removes_only_its_own_passes(bench: Bench, declared_by, survivor, task, is_kept) -> None:
    for app in declared_by:
        await (await start_worker(bench, app, "hourly")).leave()
    run = (await passes(bench.store))["hourly"].open_id
    await start_worker(bench, survivor, task=task)
    row = (await passes(bench.store))["hourly"]
    assert (row.removed_at is None, row.missing_since is None, row.open_id == run) == (is_kept,) * 3


async def test_the_previous_release_marks_only_passes_without_an_app_as_missing(bench: Bench) -> None:
    await start_worker(bench, "shop", "new")
    await start_worker(bench, None, "old")
    await bench.conn.execute("UPDATE rota.passes SET missing_since = now(), removed_at = NULL")
    assert [name for name, row in (await passes(bench.store)).items() if row.missing_since] == ["old"]


async def test_concurrent_workers_add_each_pass_once(bench: Bench) -> None:
    registrations = [
        Registration(
            Store(bench.store.database),
            replace(
                DEAD_SERVER, holder=Holder(f"h:{number}:a"), passes={f"p{n}": Declared("every 60 s") for n in range(5)}
            ),
            random=Random(number),
        )
        for number in range(4)
    ]
    for _ in range(3):
        await asyncio.gather(*(registration.refresh({}, now=True) for registration in registrations))
        assert await bench.value("SELECT count(*) FROM rota.passes") == 5
        assert await bench.value("SELECT count(*) FROM rota.open_jobs") == 5


def test_periodic_task_options_are_validated() -> None:
    app = rota.App()
    with pytest.raises(SettingsError, match="'nothing' has an interval of 0 s"):
        app.every(name="nothing")(lambda: None)
    with pytest.raises(SettingsError, match="first_after_s=-1"):
        app.every(hours=1, first_after_s=-1, name="early")(lambda: None)
    with pytest.raises(SettingsError, match="'bad' has the cron line 'at noon'"):
        app.cron("at  noon", name="bad")(lambda: None)
    with pytest.raises(SettingsError, match="Two tasks have the name 'twice'"):
        app.cron("0 3 * * *", name="twice")(app.every(hours=1, name="twice")(lambda: None))


# Pauses


@pytest.mark.ci
async def test_a_paused_kind_waits_while_others_run(bench: Bench) -> None:
    declare_recording(bench, "held", "free", "later")
    await bench.app.pause("held", note="Provider is down", for_s=3600)
    waits = await bench.app.enqueue("held", priority=9)
    async with working(bench.app) as worker:
        await bench.ends((await bench.app.enqueue("free")).id)
        # A running worker notices a pause at its next poll.
        await bench.app.pause("later")
        await until(lambda: worker._slots.paused and worker._slots.paused.holds("later"), what="the second pause")
        also = await bench.app.enqueue("later")
        await bench.ends((await bench.app.enqueue("free")).id)
        assert [(await bench.row(job.id)).state for job in (waits, also)] == [State.QUEUED] * 2
        assert [pause.name for pause in await bench.app.pauses()] == ["held", "later"]
        ended = await bench.app.resume("held")
        assert ended is not None and ended.note == "Provider is down" and "@" in ended.paused_by
        await bench.ends(waits.id)
        assert (await bench.row(also.id)).state is State.QUEUED


@pytest.mark.ci
async def test_a_paused_tenant_waits_while_its_running_jobs_finish(bench: Bench) -> None:
    go = asyncio.Event()

    @bench.app.job()
    async def work(ctx: rota.Context) -> None:
        bench.ran.append(ctx.job.tenant or "")
        await go.wait()

    async with working(bench.app):
        runs = await bench.app.enqueue(work, tenant="org")
        await wait_until_ran(bench, "org")
        await bench.app.pause(tenant="org")
        waits = await bench.app.enqueue(work, tenant="org")
        go.set()
        await bench.ends((await bench.app.enqueue(work, tenant="other")).id)
        assert (await bench.ends(runs.id)).state is State.DONE
        assert (await bench.row(waits.id)).state is State.QUEUED
        await bench.app.resume(tenant="org")
        await bench.ends(waits.id)


@pytest.mark.ci
async def test_a_global_pause_holds_all_work_until_it_expires(bench: Bench) -> None:
    declare_recording(bench, "work")
    await bench.app.pause(everything=True, for_s=3600)
    job = await bench.app.enqueue("work")
    async with working(bench.app) as worker:
        await until(lambda: worker._slots.paused is not None, what="the first poll")
        assert worker._slots.free_kinds() == []
        await bench.conn.execute("UPDATE rota.pauses SET until = now() + interval '0.5 s'")
        await bench.ends(job.id)


async def test_a_pause_needs_exactly_one_target(bench: Bench) -> None:
    for wrong in ({}, {"kind": "a", "tenant": "b"}, {"kind": "a", "everything": True}, {"kind": ""}, {"tenant": ""}):
        with pytest.raises(EnqueueError):
            await bench.app.pause(**wrong)  # type: ignore[arg-type]
    with pytest.raises(EnqueueError, match="for_s"):
        await bench.app.pause("a", for_s=-1)
    assert await bench.app.resume("a") is None
