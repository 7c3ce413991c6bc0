"""Sends the values of the seeds in VALUE_SEEDS in every way, and compares what arrives. See test_value_property.py.

Each process draws the values anew, and appends what it sees to a file named after VALUE_STAGE.
"""

import asyncio
import json
import os
from contextlib import contextmanager
from pathlib import Path
from uuid import UUID

import asyncpg

import rota
from rota.testing import in_memory
from tests.integration.queue.values.comparison import differences
from tests.integration.queue.values.generator import SECRET, case_of

SEEDS = range(*map(int, os.environ["VALUE_SEEDS"].split()))
JOBS = Path("jobs.json")
"""The IDs of the jobs by seed and way."""
UNDECLARABLE = Path("undeclarable.json")
"""The seeds with whose tasks a worker would not start."""
TYPINGS = ("typed", "untyped")
NOTHING = sentinel("NOTHING")

app = rota.App()


def report(seed, way, outcome, detail=""):
    with Path(f"{os.environ['VALUE_STAGE']}.jsonl").open("a") as file:
        file.write(json.dumps([seed, way, outcome, detail]) + "\n")


def compare(seed, way, got):
    if got is NOTHING:
        report(seed, way, "wrong", "It was accepted, but did not arrive.")
        return
    found = list(differences(case_of(seed).value, got))
    if changed := [difference for difference in found if not difference.raised]:
        report(seed, way, "wrong", f"{changed[0].path}: {changed[0].detail}")
    elif found:
        report(seed, way, "unreadable", f"{found[0].path}: {found[0].detail}")
    else:
        report(seed, way, "arrived")


@contextmanager
def reporting_errors(seed, way, *, outcome="refused"):
    """Reports an error of Rota as `outcome`. A refusal must name a path, and no error may show a secret."""
    try:
        yield
    except rota.RotaError as error:
        if isinstance(error, rota.JobFailed):
            outcome = "refused"
        # The message about a task's argument starts its path with the parameter.
        path = getattr(error, "path", "$").removeprefix("$.")
        if SECRET in str(error):
            report(seed, way, "wrong", f"The error shows a secret: {error!r}")
        elif outcome == "refused" and path not in str(error):
            report(seed, way, "wrong", f"The error names no path: {error!r}")
        else:
            report(seed, way, outcome, repr(error))
    except Exception as error:
        report(seed, way, "wrong", f"{error!r:.500}")


def returning(seed, *, annotated):
    def produce():
        return case_of(seed).value

    if annotated:
        produce.__annotations__ = {"return": case_of(seed).annotation}
    return produce


def declare(app, seed):
    """Declares the two tasks that are annotated with the seed's type."""

    async def take(value):
        compare(seed, "argument typed", value)
        await rota.current().wait("replay")

    async def give():
        return case_of(seed).value

    take.__annotations__ = {"value": case_of(seed).annotation}
    give.__annotations__ = {"return": case_of(seed).annotation}
    return app.task(take, name=f"take-{seed}", max_tries=1), app.task(give, name=f"give-{seed}", max_tries=1)


@app.task(max_tries=1)
async def take_untyped(seed, value):
    compare(seed, "argument untyped", value)
    await rota.current().wait("replay")


@app.task(max_tries=1)
async def give_untyped(seed):
    return case_of(seed).value


@app.task(max_tries=1)
async def workflow(seed: int, results: dict[str, str]):
    ctx, case = rota.current(), case_of(seed)
    if "value" in ctx.metadata:
        compare(seed, "metadata untyped", ctx.metadata["value"])

    # Odd seeds declare the type of a step or a join with `type=`, and even seeds only by the return annotation.
    for typing, declared in zip(TYPINGS, [case.annotation, None], strict=True):
        option = declared if seed % 2 else None
        if typing in results:
            with reporting_errors(seed, way := f"join {typing}", outcome="unreadable"):
                (got,) = await ctx.join(way, [UUID(results[typing])], check=True, type=option)
                compare(seed, way, got)

        with reporting_errors(seed, way := f"step {typing}"):
            function = returning(seed, annotated=option is not declared)
            compare(seed, way, await ctx.step(way, function, type=option, max_tries=1))

        if (way := f"signal {typing}") in jobs[str(seed)]:
            with reporting_errors(seed, way, outcome="unreadable"):
                compare(seed, way, await ctx.wait(way, type=declared, timeout_s=0, default=NOTHING))

        if (way := f"message {typing}") in jobs[str(seed)]:
            with reporting_errors(seed, way, outcome="unreadable"):
                compare(seed, way, await ctx.receive(way, way, type=declared, timeout_s=0, default=NOTHING))

    await ctx.wait("replay")


def declare_all():
    undeclarable = json.loads(UNDECLARABLE.read_text())
    return {seed: declare(app, seed) for seed in SEEDS if seed not in undeclarable}


def find_undeclarable():
    """Tries each seed's tasks alone, because one invalid task would keep the worker from running all others."""
    undeclarable = []
    for seed in SEEDS:
        try:
            declare(alone := rota.App(), seed)
            with in_memory(alone):
                pass
        except Exception as error:
            undeclarable.append(seed)
            for way in ("argument typed", "result typed", "join typed"):
                report(seed, way, "wrong", f"The task cannot be declared: {error!r:.500}")
    UNDECLARABLE.write_text(json.dumps(undeclarable))


async def send_one(seed, tasks, conn):
    value, sent = case_of(seed).value, {}

    async def add(way, task, *args, **options):
        with reporting_errors(seed, way):
            sent[way] = str((await task.using(conn=conn, **options).aenqueue(*args)).id)

    await add("argument untyped", take_untyped, seed, value)
    await add("result untyped", give_untyped, seed)
    if tasks:
        take, give = tasks
        await add("argument typed", take, value)
        await add("result typed", give)

    results = {typing: sent[f"result {typing}"] for typing in TYPINGS if f"result {typing}" in sent}
    await add("metadata untyped", workflow, seed, results, metadata={"value": value})
    job = sent.get("metadata untyped") or (await workflow.using(conn=conn).aenqueue(seed, results)).id
    sent["workflow"] = str(job)

    for typing in TYPINGS:
        for way, call in [(f"signal {typing}", app.signal), (f"message {typing}", app.send)]:
            with reporting_errors(seed, way):
                assert await call(job, way, value, conn=conn)
                sent[way] = str(job)
    return sent


async def read_one(seed, sent, conn):
    for way in sent.keys() & {"result typed", "result untyped"}:
        with reporting_errors(seed, way, outcome="unreadable"):
            compare(seed, way, await app.result(UUID(sent[way]), timeout_s=0))

    for way in sent.keys() & {"argument typed", "argument untyped", "workflow"}:
        try:
            await app.signal(sent[way], "replay", conn=conn)
        except rota.SignalRefused:
            try:
                await app.result(UUID(sent[way]), timeout_s=0)
            except rota.JobFailed as error:
                report(seed, way, "wrong", f"It was accepted, but its job failed: {error}")


async def for_each_seed(function, arguments):
    conn = await asyncpg.connect(os.environ["ROTA_DSN"])
    async with app, conn.transaction():
        returned = {seed: await function(seed, arguments(seed), conn) for seed in SEEDS}
    await conn.close()
    return returned


def send():
    """Enqueues the jobs, and sends their signals and messages."""
    find_undeclarable()
    JOBS.write_text(json.dumps(asyncio.run(for_each_seed(send_one, declare_all().get))))


def read():
    """Reads the results, and wakes the waiting jobs for their replay."""
    asyncio.run(for_each_seed(read_one, lambda seed: jobs[str(seed)]))


if JOBS.exists():
    jobs = json.loads(JOBS.read_text())
    declare_all()
