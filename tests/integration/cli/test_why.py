"""`rota jobs why` on real jobs: reading each blocker from the database, and printing it."""

import asyncio
import json
import re
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder, JobId
from rota.queue.fleet.servers import Server
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, forever_key, open_key, queued_key
from rota.queue.monitor.explain import Explanation, explain
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.pause import PauseScope
from tests.integration.programs import ROTA, Done, run_rota, running

FLEET = {"film": {"fleet": 2, "tenant": 1, "fair": True}}


class Shop:
    """A queue, with shortcuts to add jobs, register workers and explain jobs."""

    def __init__(self, database: Database, dsn: str) -> None:
        self.dsn = dsn
        self.database = database
        self.store = Store(database)
        self.queries = MonitorQueries(database)

    async def add(self, kind: str = "film", **options: Any) -> JobId:
        return (await self.store.enqueue(NewJob(kind, **options))).id

    async def serve(self, name: str = "web-1", *, draining: bool = False, limits: Any = None, **kinds: int) -> Holder:
        holder = Holder(f"{name}:1:aa")
        server = Server(holder, name, 1, "1", "all", kinds=kinds or {"film": 2}, passes={}, limits=limits or {})
        await self.store.serve(server, running={}, draining=draining)
        return holder

    async def claim(self, holder: Holder, count: int = 1, kind: str = "film") -> list[Any]:
        return await self.store.claim([ClaimRequest(kind, count, 300.0, 3)], holder=holder)

    async def why(self, job_id: JobId) -> Explanation:
        (row,) = await self.store.show(job_id)
        return explain(await self.queries.facts(row))

    async def gates(self, job_id: JobId) -> list[str]:
        return [blocker.code for blocker in (await self.why(job_id)).gates]


@pytest.fixture
async def shop(any_migrated_dsn: str) -> AsyncIterator[Shop]:
    database = Database(Target(any_migrated_dsn), size=2)
    try:
        yield Shop(database, any_migrated_dsn)
    finally:
        await database.stop()


async def test_each_blocker_is_detected_and_clears(shop: Shop) -> None:
    job_id = await shop.add(tenant="acme")
    assert await shop.gates(job_id) == ["no_server"]
    await shop.serve("api", mail=1)
    assert await shop.gates(job_id) == ["no_taker"]
    await shop.serve("web-1", draining=True)
    assert await shop.gates(job_id) == ["draining"]
    await shop.serve("web-2")
    assert await shop.gates(job_id) == ["free"]
    for scope, name in ((PauseScope.ALL, ""), (PauseScope.KIND, "film"), (PauseScope.TENANT, "acme")):
        await shop.store.pause(scope, name, note="why", paused_by="ann", for_s=600)
    await shop.store.pause(PauseScope.KIND, "mail", paused_by="ann")
    assert await shop.gates(job_id) == ["paused"] * 3
    for blocker in (await shop.why(job_id)).gates:
        assert "was paused by ann" in blocker.words and "for another 10 min: why." in blocker.words
    later = await shop.add(delay_s=3600)
    assert await shop.gates(later) == ["not_due", "paused", "paused"]


async def test_full_workers_are_listed_with_their_jobs(shop: Shop) -> None:
    one, two = await shop.serve("web-1"), await shop.serve("web-2", film=1)
    first, *_ = [await shop.add() for _ in range(3)]
    await shop.claim(one, 2)
    assert await shop.gates(await shop.add()) == ["line"], "web-2 has a slot, and another job is before it"
    await shop.claim(two)
    (full,) = (await shop.why(await shop.add())).gates
    assert full.code == "server_limit"
    assert [line.split("   ")[:2] for line in full.details] == [["web-1:1:aa", "2 of 2"], ["web-2:1:aa", "1 of 1"]]
    assert f"oldest {first} running for" in full.details[0] and "last progress" in full.details[0]


async def test_the_position_follows_the_claim_order(shop: Shop) -> None:
    holder = await shop.serve(film=1)
    await shop.add()
    await shop.claim(holder)
    jobs = [await shop.add(priority=priority) for priority in (5, 0, 5, 0)]
    await shop.add("mail", priority=9)
    await shop.add(priority=9, delay_s=60)
    facts = {job: await shop.queries.facts((await shop.store.show(job))[0]) for job in jobs}
    assert [(facts[job].ahead, facts[job].ahead_higher) for job in jobs] == [(0, 0), (2, 2), (1, 0), (3, 2)]
    assert [facts[job].ahead_top for job in jobs] == [None, 5, 5, 5]
    assert (await shop.why(jobs[0])).line == "It is next in the queue."
    assert "cannot be estimated" in ((await shop.why(jobs[3])).line or "")


async def test_the_start_is_estimated_from_the_last_hours_throughput(shop: Shop) -> None:
    holder = await shop.serve(film=1)
    for _ in range(4):
        await shop.add()
    for job in await shop.claim(holder, 4):
        await shop.store.finish([Finish(job.lease, Outcome.DONE)])
    await shop.database.fetch(
        "UPDATE rota.ended_jobs SET started_at = now() - interval '400 s', finished_at = now() - interval '10 s'"
    )
    await shop.add()
    await shop.claim(holder)
    await shop.add()
    why = await shop.why(await shop.add())
    assert why.starts_in_s is not None
    assert why.starts_in_s == pytest.approx((75, 125), rel=0.2)


async def test_fleet_limits_are_read_from_the_workers_registrations(shop: Shop) -> None:
    holder = await shop.serve(limits=FLEET, film=9)
    first = await shop.add(tenant="a")
    assert await shop.gates(first) == ["free"]
    await shop.claim(holder)
    second = await shop.add(tenant="a")
    (blocker,) = (await shop.why(second)).gates
    assert blocker.code == "tenant_limit" and blocker.details[0].startswith(f"{first} running for ")
    await shop.add(tenant="b")
    third = await shop.add(tenant="b")
    assert "turn" in await shop.gates(third)
    await shop.claim(holder, 2)
    assert {"fleet_limit", "tenant_limit"} <= set(await shop.gates(third))


async def test_a_rate_limit_shows_when_the_next_job_may_start(shop: Shop) -> None:
    await shop.serve(limits={"film": {"rate_count": 3, "rate_s": 60.0}})
    job_id = await shop.add()
    assert await shop.gates(job_id) == ["free"]
    await shop.database.fetch("INSERT INTO rota.starts VALUES ('film', rota.slice_at(now() - interval '30 s', 60), 3)")
    (rate,) = (await shop.why(job_id)).gates
    assert "rate limit of 3 jobs per 60 s: 3 started in that time; the next may start in " in rate.words
    opens_in_s = (await shop.queries.facts((await shop.store.show(job_id))[0])).fleet.rate_opens_in_s
    assert opens_in_s is not None and 0 < opens_in_s <= 31


async def test_a_running_job_shows_whether_its_worker_is_registered(shop: Shop) -> None:
    holder = await shop.serve()
    job_id, other = await shop.add(), await shop.add()
    await shop.claim(holder)
    (blocker,) = (await shop.why(job_id)).gates
    assert blocker.code == "running" and blocker.words == "It is running on web-1:1:aa."
    assert not any("may have died" in line for line in blocker.details)
    await shop.claim(Holder("nobody:1:a"))
    (blocker,) = (await shop.why(other)).gates
    assert "may have died" in blocker.details[-1]


async def test_an_ended_job_shows_its_outcome(shop: Shop) -> None:
    holder = await shop.serve()
    job_id = await shop.add()
    (job,) = await shop.claim(holder)
    await shop.store.finish([Finish(job.lease, Outcome.FAILED, error="ValueError: no")])
    (blocker,) = (await shop.why(job_id)).gates
    assert (blocker.code, blocker.details) == ("failed", ("Reason: ValueError: no",))


# The command's output


@pytest.fixture
async def default_shop(migrated_dsn: str) -> AsyncIterator[Shop]:
    database = Database(Target(migrated_dsn), size=2)
    try:
        yield Shop(database, migrated_dsn)
    finally:
        await database.stop()


def rota(shop: Shop, folder: Path, *args: str) -> Done:
    return run_rota(["jobs", "why", *args], folder=folder, environ={"ROTA_DSN": shop.dsn})


@pytest.mark.soak
async def test_terminal_control_characters_are_escaped(default_shop: Shop, tmp_path: Path) -> None:
    job_id = await default_shop.add("film\x1b[2J", tenant="acme\x1b]0;title\x07\u202e", dedupe=open_key("k\x1b[31m"))
    for arguments in ([str(job_id)], ["--key", "k\x1b[31m"]):
        done = rota(default_shop, tmp_path, *arguments)
        assert done.status == 0
        assert [char for char in done.out + done.err if not char.isprintable() and char != "\n"] == []
        first = done.out.splitlines()[0]
        assert first.startswith("film\\x1b[2J  ") and "tenant acme\\x1b]0;title\\x07\\x202e" in first


@pytest.mark.ci
async def test_an_explanation_is_printed_as_text_and_as_json(default_shop: Shop, tmp_path: Path) -> None:
    shop = default_shop
    await shop.serve()
    await shop.store.pause(PauseScope.KIND, "film", note="bad codec", paused_by="ann@ops")
    job_id = await shop.add(priority=20)
    done = rota(shop, tmp_path, str(job_id)[:18])
    assert (done.status, done.err) == (0, "")
    lines = [line.rstrip() for line in done.out.splitlines()]
    assert lines[0].startswith(f"film  {job_id}  queued ") and lines[0].endswith("priority 20")
    assert re.fullmatch(r"  Task film was paused by ann@ops \d+ s ago: bad codec\.", lines[2])
    assert [lines[1], *lines[3:]] == ["", "  → rota resume film", "", "  It is next in the queue."]
    output = json.loads(rota(shop, tmp_path, str(job_id), "--json").out)
    assert (output["id"], output["kind"], output["state"]) == (str(job_id), "film", "queued")
    assert [blocker["code"] for blocker in output["gates"]] == ["paused"]


@pytest.mark.ci
async def test_the_key_option_finds_the_job_that_holds_the_key(default_shop: Shop, tmp_path: Path) -> None:
    shop = default_shop
    for number, key in enumerate((open_key("o"), queued_key("q"), forever_key("f"))):
        await shop.add(dedupe=key, priority=number)
    for key, scope in (("o", "open"), ("q", "queued"), ("f", "forever")):
        (output,) = json.loads(rota(shop, tmp_path, "--key", key, "--json").out)
        assert (output["scope"], output["exists"], output["state"]) == (scope, True, "queued")
    assert (
        "holds the key while it is queued or running: enqueueing with that key returns this job."
        in rota(shop, tmp_path, "--key", "o").out
    )
    await shop.database.fetch("DELETE FROM rota.open_jobs WHERE dedupe_key = 'f'")
    done = rota(shop, tmp_path, "--key", "f")
    assert (done.status, done.err) == (0, "") and "has ended and was deleted" in done.out


async def test_invalid_or_unknown_arguments_are_reported_in_one_line(default_shop: Shop, tmp_path: Path) -> None:
    shop = default_shop
    for args, status, message in (
        ((), 2, "Give a job id, or a key as --key KEY."),
        (("0197c0de", "--key", "k"), 2, "Give a job id, or a key as --key KEY."),
        (("--key", "nobody's"), 1, "No job holds the key"),
        (("0197c0de",), 1, "There is no job 0197c0de."),
    ):
        done = rota(shop, tmp_path, *args)
        assert (done.status, done.out) == (status, "") and message in done.err, done


@pytest.mark.soak
async def test_a_worker_registers_the_limits_of_its_program(default_shop: Shop, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(
        "import rota\napp = rota.App()\n"
        "@app.job(fleet_limit=1, rate=rota.Rate(3, per_s=60))\nasync def film(ctx): ...\n"
        "@app.job()\nasync def mail(ctx): ...\n"
    )
    environ = {"ROTA_DSN": default_shop.dsn}
    with running([*ROTA, "worker", "shop:app", "--alone"], folder=tmp_path, environ=environ) as worker:
        worker.says("worker started")
        async with asyncio.timeout(60):
            while not (servers := await default_shop.store.servers()):
                await asyncio.sleep(0.02)
        assert servers[0].limits == {"film": {"fleet": 1, "rate_count": 3, "rate_s": 60}}
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0
