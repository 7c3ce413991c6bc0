"""The workers' program. It has a task for each entry of `tasks.json`, and records each run in the folder `runs`."""

import asyncio
import hashlib
import json
from contextlib import contextmanager
from pathlib import Path

import rota
from tests.faults.mixed_pool.jobs import EXEC, MAX_TRIES, RUNNER, TIMEOUT_S, Style

INPUT_BYTES = 100_000
TASKS = {name: (group, pool, Style(**style)) for name, group, pool, style in json.loads(Path("tasks.json").read_text())}
app = rota.App()


class CommandFailed(Exception):
    """A task's own verdict on a command that it ran with `check=False`."""


@contextmanager
def recorded(style):
    """Records the start of a run with the number of its try, and the error that ends it."""
    ctx = rota.current()

    def record(**event):
        with Path("runs", str(ctx.id)).open("a") as file:
            file.write(json.dumps(event) + "\n")

    step_tries = ctx.current_step.tries if style.step else 1
    record(tries=max(ctx.job.tries, step_tries))
    try:
        yield
    except BaseException as error:
        record(error=f"{type(error).__name__}: {error}")
        raise


def timeout_of(style, limit):
    return {"timeout_s": TIMEOUT_S} if style.limit == limit else {}


def exec_call(style, number, input):
    """Returns the arguments of `ctx.run` after the service."""
    args = {"job": str(rota.current().id), "size": "huge" if input == "invalid" else number}
    return {"args": args, "input": input.encode() * INPUT_BYTES, "check": style.check, **timeout_of(style, "call")}


def judge(done):
    if not done.receipt.ok:
        raise CommandFailed(f"{done.receipt.ended_by}: {done.receipt.error or done.receipt.stderr_line}")
    return done.output.decode()


async def run_command(group, style, number, input):
    with recorded(style):
        return judge(await rota.current().run(group, **exec_call(style, number, input)))


def run_command_sync(group, style, number, input):
    with recorded(style):
        return judge(rota.current().run_sync(group, **exec_call(style, number, input)))


async def run_session(group, style, number, input):
    with recorded(style):
        async with rota.current().session("video.compile", require_labels=[group]) as session:
            if input == "text":
                await session.write("note.txt", str(number))
                return (await session.read("note.txt")).decode()
            await session.stage("in.y4m", source="corrupt.y4m" if input == "corrupt" else "good.y4m")
            filters = {"recent": "mpdecimate=keep=2", "invalid": "crop=9999:9999"}.get(input, "hflip")
            argv = f"-v error -i in.y4m -vf {filters} -frames:v {number + 1} -f rawvideo out.yuv".split()
            done = await session.ffmpeg(argv, check=style.check, **timeout_of(style, "call"))
            if done.exit_code:
                raise CommandFailed(done.stderr_tail)
            return hashlib.sha256(await session.read("out.yuv")).hexdigest()


async def coroutine(number: int, input: str) -> str:
    ctx = rota.current()
    group, pool, style = TASKS[ctx.job.kind]
    call = run_session if pool == RUNNER else run_command
    if style.step:
        return await ctx.step("call", call, group, style, number, input, **timeout_of(style, "step"))
    return await call(group, style, number, input)


def function(number: int, input: str) -> str:
    ctx = rota.current()
    group, _, style = TASKS[ctx.job.kind]
    if style.step:
        return ctx.step_sync("call", run_command_sync, group, style, number, input, **timeout_of(style, "step"))
    return run_command_sync(group, style, number, input)


def declare(name, group, style):
    options = {"max_tries": MAX_TRIES, "retry": rota.Fixed(0.1), **timeout_of(style, "job")}
    if style.limit == "lease":
        options["lease_s"] = TIMEOUT_S
    if style.declared:
        options["exec"] = [group]
    if style.isolation == "process":
        options["isolation"] = "process"
    app.task(coroutine if style.isolation == "loop" else function, name=name, **options)


@app.task(limit=100)
async def hold(pool: str, group: str) -> None:
    """Occupies the slot of a group's healthy machine from its file `held` until its file `released` exists."""
    if pool == EXEC:
        await rota.current().run(f"{group}_hold")
        return
    async with rota.current().session("video.compile", require_labels=[f"{group}_hold"]):
        Path(group, "held").touch()
        while not Path(group, "released").exists():
            await asyncio.sleep(0.1)


for task, (task_group, _, task_style) in TASKS.items():
    declare(task, task_group, task_style)
