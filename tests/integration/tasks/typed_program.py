"""Input for the type checkers. Each must report the lines that end in `# rejected`, and no others."""

from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Literal, TypedDict, assert_type

import rota

app = rota.App()


@dataclass
class Size:
    width: int


class Page(TypedDict):
    number: int


@app.task(max_tries=5, timeout_s=timedelta(minutes=1), retry_on=(ConnectionError,))
def send_email(user_id: int, template: str = "welcome") -> str:
    rota.current().progress(0.5)
    return template


@app.task
async def measure(path: str, /, *, scale: float = 1) -> Size:
    return Size(1)


@app.job
async def resize(ctx: rota.Context, size: Size) -> None: ...


@app.job("print", limit=2)
def print_page(ctx: rota.Context, page: Page) -> None: ...


@app.job
def switch(ctx: rota.Context, mode: Literal["on", "off"]) -> None: ...


@app.job
def only_context(ctx: rota.Context) -> None: ...


@app.every(minutes=1)
@app.task(name="clean", on_failure=only_context)
def clean_up() -> None: ...


async def tasks() -> None:
    assert_type(send_email(7), str)
    assert_type(await measure("a"), Size)
    assert_type(await app.result(send_email.enqueue(7, template="x")), str)
    assert_type(await app.result(await send_email.using(priority=5, conn=object()).aenqueue(7)), str)
    assert_type(app.sync.result(measure.enqueue("a", scale=2)), Size)
    assert_type(await app.result(await measure.using(delay_s=timedelta(hours=1)).aenqueue("a")), Size)
    await app.enqueue_batch([send_email.new(7), measure.new("a")], then=clean_up.new())
    await app.enqueue(send_email.name, {"user_id": 7})
    await app.pause(send_email)
    rota.current().enqueue(send_email.new(7))

    send_email("7")  # rejected
    send_email.enqueue()  # rejected
    send_email.enqueue("7")  # rejected
    send_email.enqueue(7, "x", 3)  # rejected
    send_email.enqueue(7, templat="x")  # rejected
    send_email.new("7")  # rejected
    await send_email.aenqueue(7, template=3)  # rejected
    await measure.aenqueue(3)  # rejected
    measure.enqueue(path="a")  # rejected
    clean_up.enqueue(1)  # rejected
    send_email.using(priority=5).enqueue("7")  # rejected
    send_email.using(priority="high")  # rejected
    send_email.using(countdown=3)  # rejected
    send_email.delay(7)  # rejected
    print(app.sync.result(send_email.enqueue(7)) + 1)  # rejected
    app.task(max_tries="5")  # rejected
    app.task(max_retries=5)  # rejected
    app.job(limit="many")  # rejected


async def handlers(ctx: rota.Context, jobs: list[rota.Enqueued]) -> None:
    await app.enqueue(resize, Size(1))
    await app.enqueue(print_page, {"number": 1})
    await app.enqueue(switch, "on")
    await app.enqueue(only_context)
    await app.enqueue(only_context, {"ignored": True})
    await app.enqueue("elsewhere")
    await app.enqueue("elsewhere", {"any": []}, priority=3)
    jobs += [app.sync.enqueue(resize, Size(1)), send_email.enqueue(7), rota.Enqueued(jobs[0].id, True)]
    ctx.enqueue(print_page, {"number": 1})
    ctx.enqueue("elsewhere", 1)
    assert_type(await app.result(jobs[0]), Any)
    assert_type(await app.result(jobs[0].id), Any)

    await app.enqueue(resize, "wide")  # rejected
    await app.enqueue(resize, {"width": 1})  # rejected
    await app.enqueue(print_page, {"number": "one"})  # rejected
    await app.enqueue(switch, "maybe")  # rejected
    app.sync.enqueue(resize, 1)  # rejected
    app.new(print_page, Size(1))  # rejected
    ctx.enqueue(resize, 1)  # rejected


async def fetch_size(path: str) -> Size:
    return Size(1)


def count_pages(path: str, first: int) -> int:
    return first


async def steps_in_a_coroutine(ctx: rota.Context) -> None:
    assert_type(await ctx.step("size", fetch_size, "a.png"), Size)
    assert_type(await ctx.step("pages", count_pages, "a.pdf", 1, max_tries=2), int)
    assert_type(await ctx.step("typed", fetch_size, "a.png", type=str), str)
    assert_type(await ctx.wait("approval", type=Size), Size)
    assert_type(await ctx.wait("answer", timeout_s=5, type=Size), Size | None)
    assert_type(await ctx.wait("choice", timeout_s=5, type=Size, default=False), Size | bool)
    assert_type(ctx.current_step.key, str)
    await ctx.join("all", [await ctx.spawn("mail", send_email.new(7), priority=1)])
    await ctx.step("size", fetch_size, 7)  # rejected
    await ctx.step("pages", count_pages, "a.pdf")  # rejected
    await ctx.sleep("pause", "1h")  # rejected
    await ctx.spawn("mail", "mail", prio=1)  # rejected


blueprint = rota.Blueprint()
app.include(blueprint)


@blueprint.cron("@daily")
@blueprint.task(max_tries=2)
def report(days: int = 1) -> str:
    assert_type(report.enqueue(2), rota.Enqueued[str])
    report.enqueue("2")  # rejected
    return ""


def steps_in_a_plain_function(ctx: rota.Context) -> None:
    assert_type(ctx.step_sync("size", fetch_size, "a.png"), Size)
    assert_type(ctx.step_sync("pages", count_pages, "a.pdf", 1), int)
    assert_type(ctx.wait_sync("approval", type=Size), Size)
    assert_type(ctx.join_sync("all", [ctx.spawn_sync("mail", "mail")]), list[Any])


async def options(ctx: rota.Context) -> None:
    app.job(payload=Size, queue="images")
    app.every(60, payload=rota.PassRun, max_tries=2)
    await app.enqueue("mail", conn=object(), queue="bulk", if_failed="run")
    await app.schedules.set("digest", "mail", every_s=60, queue="bulk", expires=5)
    assert_type(await ctx.step("size", fetch_size, "a.png", raises=KeyError, read_only=True), Size)
    ctx.enqueue("mail", child=True, order_key="a")
    ctx.session("video.compile", wait_s=5, mode="StreamCopy")
    ctx.workspace(wait_s=5, journal_commands=False)

    app.job(role="images")  # rejected
    app.task(payload=Size)  # rejected
    app.every(60, max_tries="2")  # rejected
    app.cron("@daily", max_trys=2)  # rejected
    app.new("mail", conn=object())  # rejected
    app.sync.enqueue("mail", priority="high")  # rejected
    await app.enqueue("mail", if_failed="skip")  # rejected
    await app.enqueue("mail", priorty=1)  # rejected
    await app.schedules.set("digest", "mail", every_s=60, delay_s=5)  # rejected
    await ctx.step("size", fetch_size, "a.png", max_tries="2")  # rejected
    await ctx.step("size", fetch_size, "a.png", max_trys=2)  # rejected
    ctx.step_sync("size", fetch_size, "a.png", read_only="yes")  # rejected
    ctx.enqueue("mail", conn=object())  # rejected
    ctx.workspace(mode="StreamCopy")  # rejected
    async with app.batch() as batch:
        batch.add("mail", priorty=1)  # rejected


async def unions_and_joins(ctx: rota.Context) -> None:
    assert_type(await ctx.wait("either", type=Size | str), Size | str)
    assert_type(await ctx.wait("word", timeout_s=5, type=Literal["yes", "no"]), Literal["yes", "no"] | None)
    assert_type(await ctx.receive("turn", "chat", type=list[Size] | None), list[Size] | None)
    assert_type(await ctx.step("maybe", fetch_size, "a.png", type=Size | None), Size | None)
    assert_type(ctx.wait_sync("either", type=Size | str), Size | str)
    children = [await ctx.spawn(path, measure.new(path)) for path in ("a.png", "b.png")]
    assert_type(await ctx.join("sizes", children), list[Size])
    assert_type(await ctx.join("all", children, check=False), list[Size | rota.JobFailed | rota.JobCancelled])
    assert_type(await ctx.join("ids", [child.id for child in children], type=int | str), list[int | str])
    assert_type(ctx.join_sync("mails", [ctx.spawn_sync("mail", send_email.new(7))]), list[str])
    await app.enqueue_many([measure.new("a.png"), send_email.new(7)])
    async for status in app.watch(children[0]):
        assert_type(status, rota.JobStatus)
