"""A value arrives as it was sent, and is the same in every replay: on a real worker and in the in-memory queue."""

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Annotated

import asyncpg
import pytest
from pydantic import BaseModel, BeforeValidator, FutureDatetime

import rota
from rota import testing
from tests.integration.console.sites import serving
from tests.integration.queue.sent_values import CASES, COLUMNS, DRAFT, PRICE, Message, Patch, Price, Upload, edit, shown


def relay_task(app, name, annotation, value, seen):
    """Declares a task that gets the value in every way, and notes what each of its runs has got."""

    async def make() -> annotation:
        return value

    @app.job(f"echo{name}", max_tries=1)
    async def echo(ctx: rota.Context, payload: annotation) -> annotation:
        return payload

    @app.task(name=f"relay{name}", max_tries=1)
    async def relay(argument: annotation) -> annotation:
        ctx = rota.current()
        got = {
            "argument": argument,
            "step": await ctx.step("make", make),
            "signal": await ctx.wait("signal", type=annotation),
            "message": await ctx.receive("message", "topic", type=annotation),
            "join": (await ctx.join("join", [await ctx.spawn("echo", echo, value)], check=True))[0],
        }
        seen.append({way: shown(one) for way, one in got.items()})
        await ctx.sleep("nap", 60)
        return argument

    return relay


async def test_values_arrive_in_every_way(program):
    (app, start), seen = program, [[] for _ in CASES]
    tasks = [relay_task(app, n, annotation, value, seen[n]) for n, (annotation, value) in enumerate(CASES)]
    drain, jobs = start(), []
    for task, (_, value) in zip(tasks, CASES, strict=True):
        jobs.append(job := await task.aenqueue(value))
        await app.signal(job, "signal", value)
        await app.send(job, "topic", value)
    await drain(for_s=61)
    for job, runs, (_, value) in zip(jobs, seen, CASES, strict=True):
        assert shown(await app.result(job, timeout_s=5)) == shown((await app.status(job)).result) == shown(value)
        assert runs == [dict.fromkeys(["argument", "step", "signal", "message", "join"], shown(value))] * 2


@pytest.mark.parametrize("store_dsn", ["memory", pytest.param("postgres", marks=pytest.mark.ci)], indirect=True)
async def test_generated_defaults_are_the_same_in_every_replay(program):
    (app, start), replies = program, []

    @app.task
    async def child() -> dict:
        return {"text": "joined"}

    @app.task(max_tries=1)
    async def chat(first: Message, upload: Upload) -> None:
        ctx = rota.current()

        async def reply(message):
            await ctx.step(f"reply-{message.id}", replies.append, message.text)
            await ctx.sleep(f"nap-{message.text}", 60)

        await ctx.step(f"upload-{upload.id}", replies.append, upload.path)
        await reply(first)
        for number in range(3):
            await reply(await ctx.receive(f"turn-{number}", "chat", type=Message))
        await reply(await ctx.wait("last", type=Message))
        await reply(await ctx.step("own", lambda: {"text": "own"}, type=Message))
        await reply((await ctx.join("join", [await ctx.spawn("child", child.new())], type=Message))[0])

    drain = start()
    job = await chat.aenqueue({"text": "first"}, {"path": "a.png"})
    for text in "abc":
        await app.send(job, "chat", {"text": text})
    await app.signal(job, "last", {"text": "last"})
    await drain(for_s=600)
    await app.result(job, timeout_s=5)
    assert replies == ["uploads/a.png", "first", "a", "b", "c", "last", "own", "joined"]


async def test_each_round_of_a_job_gets_its_own_defaults(program):
    (app, start), ids = program, []

    @app.task
    async def poll(message: Message):
        await rota.current().step("note", ids.append, message.id)
        return rota.Again() if len(ids) < 2 else None

    drain = start()
    await poll.aenqueue({"text": "a"})
    await drain()
    assert len(set(ids)) == 2


@pytest.mark.parametrize("store_dsn", ["memory"], indirect=True)
async def test_a_value_that_was_valid_stays_valid(program):
    (app, start), free_seats = program, {"A1": "A1"}

    class Reminder(BaseModel):
        at: FutureDatetime

    class Booking(BaseModel):
        seat: Annotated[str, BeforeValidator(lambda seat: free_seats.get(seat, 0))]

    @app.task(max_tries=1)
    async def remind(model: Reminder, bare: FutureDatetime, booking: Booking) -> tuple[str, set[datetime]]:
        signal = await rota.current().wait("signal", type=Reminder)
        await rota.current().step("book", free_seats.clear)
        await rota.current().sleep("until", 60)
        return booking.seat, {model.at, bare, signal.at}

    drain, reminder = start(), Reminder(at=datetime.now(UTC) + timedelta(seconds=1))
    job = await remind.aenqueue(reminder, reminder.at, {"seat": "A1"})
    await app.signal(job, "signal", reminder)
    await drain()
    await asyncio.sleep((reminder.at - datetime.now(UTC)).total_seconds())
    await drain(for_s=61)
    assert await app.result(job, timeout_s=5) == ("A1", {reminder.at})


async def test_arguments_survive_every_way_to_enqueue(program):
    (app, start), seen = program, {}
    sent = {"patches": [DRAFT], "price": PRICE, "columns": COLUMNS}

    @app.task(max_tries=1)
    async def save(way: str, patches: list[Patch], price: Price, columns: dict[str, str]):
        seen[way] = shown([patches, price, columns])
        return rota.Again(payload={"way": "again", **sent}) if way == "first round" else None

    drain, other = (
        start(),
        {"patches": [Patch(body="b")] * 2, "price": Price(cents=1), "columns": {"id": "", "city": ""}},
    )
    await save.aenqueue("first round", **other)
    await app.enqueue_batch([save.new("batch", **sent)] * 100, then=save.new("follow-up", **sent))
    await app.schedules.set("daily", save.new("schedule", **sent), every_s=86400)
    await app.schedules.run("daily")
    for way, key in {"replace": rota.replace_key("a"), "merge": rota.merge_key("b")}.items():
        await save.using(dedupe=key).aenqueue(way, **other)
        await save.using(dedupe=key).aenqueue(way, **sent)
    await drain()
    assert seen.pop("first round") == shown(list(other.values()))
    assert seen.pop("merge") == shown([[*other["patches"], DRAFT], PRICE, COLUMNS])
    assert seen == dict.fromkeys(["again", "batch", "follow-up", "schedule", "replace"], shown(list(sent.values())))


@pytest.mark.parametrize("store_dsn", ["memory"], indirect=True)
async def test_middleware_keeps_what_it_does_not_change(program):
    app, start = program

    @app.enqueue_middleware
    def sign(job):
        job.payload["patch"]["body"] = "signed"
        yield

    @app.task
    async def save(patch: Patch, price: Price) -> str:
        return shown([patch, price])

    drain = start()
    job = await save.aenqueue(DRAFT, PRICE)
    await drain()
    assert await app.result(job, timeout_s=5) == shown([Patch(title="Draft", body="signed"), PRICE])


async def test_sql_reads_the_usual_json_and_its_changes_count(migrated_dsn):
    async with rota.App(dsn=migrated_dsn) as app, asyncpg.create_pool(migrated_dsn, min_size=1) as pool:

        @app.task
        async def save(patch: Patch) -> Patch:
            async with pool.acquire() as conn:
                await rota.current().finish_with(conn, result=patch)

        job = await save.aenqueue(DRAFT)
        stored = await pool.fetchval("SELECT payload FROM rota.jobs")
        assert stored == '{"patch": {"body": null, "tags": [], "title": "Draft"}}'
        await pool.execute("""UPDATE rota.open_jobs SET payload = jsonb_set(payload, '{patch,body}', '"fixed"')""")
        await testing.drain(app)
        assert shown(await app.result(job, timeout_s=5)) == shown(Patch(title="Draft", body="fixed"))


@pytest.mark.ci
async def test_values_reach_a_child_process_and_return(migrated_dsn):
    async with rota.App(dsn=migrated_dsn) as app:
        app.job(isolation="process", max_tries=1)(edit)

        @app.task
        async def parent() -> str:
            return shown((await rota.current().join("edit", [job], type=Patch, check=True))[0])

        job = await app.enqueue(edit, {"text": "a"})
        await app.signal(job, "patch", DRAFT)
        joining = await parent.aenqueue()
        await testing.drain(app, for_s=61)
        assert await app.result(joining, timeout_s=5) == shown(DRAFT)
        assert len(await app.steps(job)) == 3


@pytest.mark.ci
async def test_the_console_keeps_the_typed_order_and_the_notes_of_a_copy(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.task
    async def save(price: Price, columns: dict[str, str]) -> str:
        return shown([price, columns])

    async with app, serving(app) as site:
        client, original = await site.client("operator"), await save.aenqueue(PRICE, COLUMNS)
        for cents, copy in ((12.5, {}), (1250, {"hidden_from": str(original.id)})):
            body = {"kind": "save", "payload": {"price": {"cents": cents}, "columns": COLUMNS}, **copy}
            job = (await client.post("/api/jobs", json=body)).json()["id"]
            await testing.drain(app)
            assert await app.result(job, timeout_s=5) == shown([PRICE, COLUMNS])
