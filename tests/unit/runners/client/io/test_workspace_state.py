"""Which commands a workspace keeps, and how much a restore moves. The steps are real, on the in-memory queue."""

import asyncio
import contextlib
import json

import pytest

import rota
from rota.runners.journal.changes import Change, header_of
from rota.runners.journal.io.journal import measure
from rota.testing import in_memory
from tests import workspace_rig
from tests.workspace_rig import PREFIX, TEMPLATE, rig_in, shell

BUILD_BYTES = 2_000_000


@pytest.fixture
async def rig(tmp_path):
    async with rig_in(tmp_path) as made:
        yield made


@pytest.fixture
def downloads(monkeypatch):
    """The sizes of what runners have downloaded."""
    sizes, get = [], workspace_rig._Transfers.get

    async def counted(*args, **options):
        sizes.append((got := await get(*args, **options)).bytes)
        return got

    monkeypatch.setattr(workspace_rig._Transfers, "get", counted)
    return sizes


async def build(rig, script, ws=None) -> None:
    if ws is None:
        async with rota.current().workspace() as own:
            return await build(rig, script, own)
    rig.command = shell(script)
    await ws.exec("npm run build", check=True)


async def outcome(rig, handler):
    """Runs a job to its end, and returns how its last workspace differs from the template."""
    app = rota.App()
    app.use_sessions(rig.process().engine)

    @app.job(max_tries=2, retry=rota.Fixed(0))
    async def film(ctx: rota.Context) -> dict[str, str]:
        await handler(ctx)
        async with ctx.workspace() as ws:
            await ws.status()
            return {name: data.decode() for name, data in rig.files().items() - TEMPLATE.items()}

    with in_memory(app) as queue:
        job = await app.enqueue(film, tenant="acme")
        await queue.drain(for_s=86400)
        return await app.result(job, timeout_s=0)


async def cancelled(rig):
    """Waits for the end of a failed block's session, which the engine requests in the background."""
    while not rig.job.view.ended:
        await asyncio.sleep(0)


def stored_bytes(rig):
    return sum(len(data) for key, data in rig.data.items() if key.startswith(PREFIX))


async def test_a_failed_try_keeps_its_writes_and_deletes_and_loses_its_commands(rig):
    async def handler(ctx):
        if ctx.job.tries == 1:
            async with ctx.workspace() as ws:
                await ws.write("colour", "red")
                await build(rig, "printf blue >colour; rm ab; mkdir -p ab out; touch out/half", ws)
                await ws.write("ab/x", "written")
                await ws.delete("a/b")
            raise ConnectionError
        await build(rig, "mkdir out; [ ! -e a/b ]")

    assert await outcome(rig, handler) == {"colour": "red", "ab/x": "written"}


async def test_a_step_that_catches_the_failure_of_its_block_keeps_its_files(rig):
    async def tolerant() -> None:
        with contextlib.suppress(KeyError):
            async with rota.current().workspace() as ws:
                await build(rig, "printf why >log", ws)
                raise KeyError
        await cancelled(rig)

    async def handler(ctx):
        await ctx.step("build", tolerant)
        await ctx.sleep("pause", 3600)

    assert await outcome(rig, handler) == {"log": "why"}


async def test_a_block_goes_on_without_the_commands_of_a_step_that_has_failed_in_it(rig):
    async def handler(ctx):
        async with ctx.workspace() as ws:
            await build(rig, "printf 1 >outside", ws)
            outcomes = await asyncio.gather(
                ctx.step("good", build, rig, "printf 2 >good", ws),
                ctx.step("bad", failing, ws, max_tries=1),
                return_exceptions=True,
            )
            assert isinstance(outcomes[1], rota.StepFailed)
            await ctx.step("fallback", build, rig, "mkdir out; printf 20 >out/film", ws)
            assert [recovery.reason for recovery in ws.recoveries] == ["the commands of the step 'bad' are undone"]

    async def failing(ws) -> None:
        await ws.status()
        await build(rig, "mkdir out; printf 2 >out/half", ws)
        raise ConnectionError

    assert await outcome(rig, handler) == {"outside": "1", "good": "2", "out/film": "20"}


async def test_a_replayed_command_finds_its_place_and_undoes_no_finished_step(rig):
    async def handler(ctx):
        await build(rig, "mkdir out; printf a >out/log; touch scratch")
        await ctx.step("first", build, rig, "printf b >>out/log; rm scratch")
        await build(rig, "[ $(cat out/log) = ab ]; printf c >>out/log")
        await ctx.step("second", build, rig, "printf d >>out/log")
        await ctx.step("third", build, rig, "true")
        await ctx.sleep("pause", 3600)

    assert await outcome(rig, handler) == {"out/log": "abcd"}


@pytest.mark.parametrize(
    ("first", "second", "files"),
    [
        ("ln -s a dist", "rm dist; mkdir dist; printf 1 >dist/b", {"dist/b": "1"}),
        ("mkdir dist; touch dist/old", "rm -r dist; ln -s a dist; printf 1 >dist/new", {"a/new": "1"}),
        ("printf 1 >db; printf 1 >db-wal", "printf 2 >db; rm db-wal", {"db": "2"}),
    ],
    ids=["a link becomes a folder", "a folder becomes a link", "a stale file"],
)
async def test_a_later_step_replaces_the_output_of_an_earlier_one(rig, first, second, files):
    async def handler(ctx):
        await ctx.step("first", build, rig, first)
        await ctx.step("second", build, rig, second)
        await ctx.sleep("pause", 3600)

    assert await outcome(rig, handler) == files


async def test_again_keeps_the_finished_steps_and_drops_the_failed_ones(rig):
    rounds = []

    async def failing() -> None:
        await build(rig, "touch half")
        raise ConnectionError

    async def handler(ctx):
        if not rounds:
            await ctx.step("good", build, rig, "printf 20 >film")
            with pytest.raises(rota.StepFailed):
                await ctx.step("bad", failing, max_tries=1)
            rounds.append(1)
            raise rota.Again

    assert await outcome(rig, handler) == {"film": "20"}


async def test_a_step_that_succeeds_but_is_not_recorded_starts_without_its_commands(rig):
    def lose():
        raise rota.ObjectError("down")

    async def handler(ctx):
        if not rig.jobs:
            rig.processes[0].once("after .done", lose)
        await ctx.step("build", build, rig, "mkdir out; printf 1 >out/film")

    assert await outcome(rig, handler) == {"out/film": "1"}
    assert len(rig.sent("exec")) == 2


async def test_a_postponed_step_starts_without_its_commands(rig):
    calls = []

    async def polling() -> None:
        calls.append(1)
        await build(rig, "mkdir out; printf 1 >out/film")
        if len(calls) < 3:
            raise rota.Snooze(1)

    async def handler(ctx):
        await ctx.step("poll", polling)

    assert await outcome(rig, handler) == {"out/film": "1"}


@pytest.mark.parametrize("error", [None, KeyError])
async def test_outside_a_job_a_block_counts_if_it_has_succeeded(rig, error):
    with pytest.raises(error) if error else contextlib.nullcontext():
        async with rig.process().workspace() as ws:
            await ws.write("source", "1")
            await build(rig, "printf 2 >film", ws)
            if error:
                raise error
    await cancelled(rig)
    async with rig.process().workspace():
        assert rig.files() == TEMPLATE | {"source": b"1"} | ({} if error else {"film": b"2"})


@pytest.mark.ci
@pytest.mark.parametrize("blocks", [pytest.param(1, marks=pytest.mark.soak), 12])
@pytest.mark.parametrize(
    "script",
    [
        "rm -rf dist; mkdir dist; head -c 2000000 /dev/urandom | split -b 10000 - dist/{n}-",
        "mkdir -p dist; head -c 2000000 /dev/urandom | split -b 10000 - dist/; echo >dist/only{n}",
        "head -c 2000000 /dev/urandom >film",
    ],
    ids=["new names", "a remnant of each", "one file"],
)
async def test_twelve_builds_are_stored_and_restored_as_one(rig, downloads, script, blocks):
    for block in range(blocks):
        async with rig.process().workspace() as ws:
            for n in range(block, 12, blocks):
                await ws.write("source", str(n))
                await build(rig, script.format(n=n), ws)
            files = rig.files()
            downloads.clear()
            rig.kill_runner()
            await ws.status()
            assert sum(downloads) < 1.1 * BUILD_BYTES
    assert stored_bytes(rig) < 1.3 * BUILD_BYTES
    process = rig.process()
    downloads.clear()
    async with process.workspace():
        assert rig.files() == files
        assert sum(len(rig.data.get(key, b"")) for key in process.objects.reads) < 0.3 * BUILD_BYTES
    assert sum(downloads) < 1.1 * BUILD_BYTES


@pytest.mark.slow
async def test_the_names_of_old_builds_are_forgotten_but_the_template_stays_deleted(rig):
    sizes = []
    for n in range(8):
        async with rig.process().workspace() as ws:
            assert ("ab" in rig.files(), "written" in rig.files()) == (n == 0, False)
            if n == 0:
                await ws.write("written", "1")
            await build(rig, f"rm -rf ab written dist; mkdir dist; cd dist; touch $(seq -f {n}-%g 300)", ws)
        sizes.append(sum(len(data) for key, data in rig.data.items() if key.endswith(".bin")))
    assert max(sizes) < 2 * sizes[0]


@pytest.mark.slow
async def test_the_builds_of_twelve_steps_are_stored_as_two_at_most(rig):
    async def handler(ctx):
        for n in range(12):
            await ctx.step(f"build {n}", build, rig, f"yes {n} | head -c {BUILD_BYTES} >film")
            await ctx.sleep(f"pause {n}", 3600)
            assert sum(map(len, rig.data.values())) < 2.1 * BUILD_BYTES

    assert (await outcome(rig, handler))["film"].startswith("11\n")


async def test_a_compaction_may_stop_at_any_request(rig):
    class Outage:
        def __init__(self, left):
            self.left = left

        async def __call__(self, step):
            self.left -= "/" in step
            if self.left < 0 and "/" in step:
                raise rota.ObjectError("down")

    async with rig.process().workspace() as ws:
        await build(rig, "seq 9 >kept; seq 8 >old", ws)
    before = dict(rig.data)
    for requests in range(2, 100):
        rig.data.clear()
        rig.data.update(before)
        async with (process := rig.process()).workspace() as ws:
            await build(rig, "seq 7 >old", ws)
            files, process.objects.at = rig.files(), (outage := Outage(requests))
        async with rig.process().workspace():
            assert rig.files() == files
        if outage.left >= 0:
            break
    assert 10 < requests < 99


def add_entry(rig, path, content, **fields):
    """Appends an entry of a journal that stores its commands as archives."""
    n, blob = sum(key.endswith(".json") for key in rig.data), measure(content)
    rig.data[key := f"{PREFIX}{n:08d}.bin"] = content
    entry = {"sequence": n, "path": path, "kind": "write", "sha256": blob.sha256, "bytes": blob.bytes, "blobKey": key}
    rig.data[f"{PREFIX}{n:08d}.json"] = json.dumps({**entry, "recordedAt": "", **fields}).encode()


async def test_a_journal_of_archives_is_restored_and_continued(rig):
    old = [Change(b"ab", "delete"), Change(b"x", "file", 0o644, size=3), Change(b"y", "file", 0o644, size=1)]
    add_entry(rig, ".", header_of(old) + b"oldy", command="npm run build")
    add_entry(rig, "film", b"frames")
    new = [Change(b"film", "attributes", 0o644), Change(b"x", "file", 0o644, size=3)]
    add_entry(rig, ".", header_of(new) + b"new", command="render")
    files = TEMPLATE | {"x": b"new", "y": b"y", "film": b"frames"}
    del files["ab"]
    for builds in (False, True, False):
        async with rig.process().workspace() as ws:
            assert rig.files() == files
            if builds:
                await build(rig, "printf 1 >next", ws)
                files["next"] = b"1"
