"""Jobs that find, or must not find, what an earlier block or try has built, with real containers."""

import asyncio
import contextlib
import json

import pytest

import rota
from rota.queue.admin.actions import Actor
from rota.queue.admin.io.actions import JobActions
from rota.queue.history.retry_plan import StepChoice
from tests.integration.runners.local_apps import WAIT_S, local_app, runtime_settings
from tests.workspace_image import environ_for

pytestmark = pytest.mark.ci

TOO_MUCH = "truncate -s 1T sparse"
DIGEST = (
    """node -p 'b=fs.readFileSync("footage"); b.length+require("crypto").createHash("md5").update(b).digest("hex")'"""
)
SKIPPING = "[ -e film.txt ] || { printf 2 >film.txt; sleep $(cat pause); printf 0 >>film.txt; }"


@pytest.fixture
async def app(tmp_path, migrated_dsn, monkeypatch):
    runtime = runtime_settings(environ_for("bubblewrap"), monkeypatch)
    async with local_app(tmp_path, dsn=migrated_dsn, **runtime) as made:
        yield made


@contextlib.asynccontextmanager
async def working(app):
    worker = app.worker()
    task = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        worker.stop(now=True)
        await task


async def result_of(app, handler, **options):
    app.job("film", max_tries=2, retry=rota.Fixed(0), **options)(handler)
    async with working(app):
        return await app.result(await app.enqueue("film", tenant="acme"), timeout_s=WAIT_S)


async def run(ws, script, **options):
    await ws.write("package.json", json.dumps({"scripts": {"build": script}}))
    output = (await ws.exec("npm run build", check=True, **options)).stdout
    return output.rpartition("\n\n")[2]  # npm starts with the script and an empty line


async def in_block(script) -> str:
    async with rota.current().workspace() as ws:
        return await run(ws, script)


@pytest.mark.parametrize("script", ["mkdir out", f"mkdir out; {TOO_MUCH}"], ids=["journalled", "not journalled"])
async def test_a_retry_does_not_find_what_the_failed_try_has_built(app, script):
    async def film(ctx: rota.Context) -> int:
        await in_block(script)
        if ctx.job.tries == 1:
            raise ConnectionError
        return ctx.job.tries

    assert await result_of(app, film) == 2


@pytest.mark.soak
@pytest.mark.parametrize("place", ["the try", "a step", "a step inside the block"])
async def test_a_build_that_skips_existing_files_starts_anew_after_a_timeout(app, place):
    pauses = iter(["600", "0"])

    async def build(ws) -> str:
        await ws.write("pause", pause := next(pauses))
        await run(ws, SKIPPING, timeout_s=3 if pause == "600" else 60)
        return (await ws.read("film.txt")).decode()

    async def block() -> str:
        async with rota.current().workspace() as ws:
            return await build(ws)

    async def film(ctx: rota.Context) -> str:
        if place == "a step inside the block":
            async with ctx.workspace() as ws:
                return await ctx.step("build", build, ws)
        return await (block() if place == "the try" else ctx.step("build", block))

    assert await result_of(app, film) == "20"


@pytest.mark.soak
async def test_270_mib_of_a_build_survive_a_sleep(app):
    async def film(ctx: rota.Context) -> list[str]:
        before = await ctx.step("build", in_block, f"head -c 270M /dev/urandom >footage; {DIGEST}")
        await ctx.sleep("pause", 0.1)
        return [before, await ctx.step("check", in_block, DIGEST)]

    before, after = await result_of(app, film)
    assert before == after
    assert str(270 << 20) in after


@pytest.mark.soak
async def test_a_finished_step_whose_changes_are_unknown_stops_the_job(app):
    async def film(ctx: rota.Context) -> None:
        await ctx.step("build", in_block, TOO_MUCH)
        await ctx.step("check", in_block, "true")

    with pytest.raises(rota.JobFailed, match="lacks what `npm run build` changed"):
        await result_of(app, film)


@pytest.mark.soak
async def test_a_restore_after_twelve_builds_has_one_to_move(app):
    async def film(ctx: rota.Context) -> list[int]:
        for n in range(12):
            await ctx.step(f"build {n}", in_block, f"rm -rf out; mkdir out; head -c 1000000 /dev/urandom >out/{n}")
        files = await ctx.step("list", in_block, "ls out")
        return [int(files), sum(found.size_bytes for found in await app.objects.list("projects/"))]

    last, stored_bytes = await result_of(app, film)
    assert last == 11
    assert stored_bytes < 1_100_000


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("step", "second", "files"),
    [
        (None, "mkdir two", ["one", "second", "two"]),
        ("second", "mkdir two", ["first", "one", "second", "two"]),
        ("second", "echo >one/film", ["first", "one", "second"]),
        (None, "echo >one/film", ["one", "second"]),
    ],
)
async def test_a_manual_retry_undoes_the_commands_of_the_steps_that_it_clears(app, step, second, files):
    retried = False

    @app.job(max_tries=1)
    async def film(ctx: rota.Context) -> list[str]:
        await ctx.step("first", in_block, "mkdir one; touch one/film" + ("" if retried else " first"))
        await ctx.step("second", in_block, f"{second}; touch second")
        found = await in_block("ls -d first one second two 2>/dev/null; [ -e one/film ]")
        if not retried:
            raise ConnectionError
        return found.split()

    async with working(app):
        job = await app.enqueue(film, tenant="acme")
        with pytest.raises(rota.JobFailed, match="ConnectionError"):
            await app.result(job, timeout_s=WAIT_S)
        retried = True
        await JobActions(await app._database()).retry(
            job.id, StepChoice(step, restart=step is None), actor=Actor("ann", "acme")
        )
        assert await app.result(job, timeout_s=WAIT_S) == files


@pytest.mark.matrix
@pytest.mark.parametrize("outcome", [rota.Snooze(0.01), rota.Yield(), rota.Again()], ids=lambda one: type(one).__name__)
async def test_a_run_that_is_continued_keeps_its_files_until_its_command_is_repeated(app, outcome):
    found = []

    async def film(ctx: rota.Context):
        async with ctx.workspace() as ws:
            found.append([entry.path for entry in await ws.list() if entry.path.startswith("out/")])
            if len(found) in (1, 4):
                await run(ws, f"mkdir out && touch out/{len(found)}")
        if len(found) == 2:
            raise ConnectionError
        return outcome if len(found) < 5 else found

    assert await result_of(app, film) == [[], ["out/1"], ["out/1"], ["out/1"], ["out/4"]]
