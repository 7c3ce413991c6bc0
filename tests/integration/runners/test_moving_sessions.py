"""Sessions that move between two runners as processes. The ffmpeg of each refuses commands that the other accepts."""

import asyncio
import signal

import pytest

from tests.integration.runners.test_mixed_runners import pool_of, scripted_ffmpeg

PROGRAM = """
import asyncio, collections, contextlib, pathlib, uuid, rota

app = rota.App()
HEADER = "524946463400000057415645666d74201000000001000100401f0000803e0000020010006461746110000000"
runs, rejected = collections.Counter(), set()
BAD = ["-f", "lavfi", "-i", "sine=duration=0.1", "-map", "0:v", "-f", "null", "-"]

def tone(mark, output="out.wav"):
    return ["-f", "lavfi", "-i", "sine=duration=0.2", "-metadata", f"title={mark}", output]

def copy(mark, source, output):
    return ["-i", source, "-metadata", f"title={mark}", output]

def scenario(function):
    @app.job(function.__name__, retry=rota.Fixed(0.01))
    async def job(ctx, payload):
        runs[ctx.job.id] += 1
        spec = {"requested": {"durationSec": 3}} if payload.get("ordered") else {}
        async with ctx.session("video.compile", prefer_labels=["old"], spec=spec, wait_s=payload.get("wait_s")) as s:
            result = await function(ctx, s)
        return [result, runs[ctx.job.id], ctx.job.tries]
    return function

@scenario
async def marks_its_upload(ctx, s):
    if ctx.job.id in rejected:
        return "skipped"
    await s.stage("in.wav", source="in.wav")
    await s.write("note.txt", "kept")
    await s.ffmpeg(copy("any", "in.wav", "first.wav"))
    try:
        await s.ffmpeg(copy("needs-new", "first.wav", "out.wav"))
    except Exception:
        rejected.add(ctx.job.id)
        raise
    await s.publish("out.wav", to=f"{ctx.job.id}.wav")
    return (await s.read("note.txt")).decode()

@scenario
async def unchecked_and_concurrent(ctx, s):
    async def encode():
        run = s.ffmpeg(tone("needs-new"), check=False)
        async for _ in run:
            pass
        return run.done.exit_code
    _, exit_code, found = await asyncio.gather(s.write("a", "a"), encode(), s.list())
    return [exit_code, *(entry.path for entry in found)]

@scenario
async def step_inside(ctx, s):
    async def work():
        return (await s.ffmpeg(tone(f"needs-new-{uuid.uuid4()}"))).exit_code
    return await ctx.step("encode", work)

@scenario
async def has_looked(ctx, s):
    await s.ffmpeg(tone("differs"))
    seen = await s.read("out.wav")
    with contextlib.suppress(Exception):
        await s.ffmpeg(tone("needs-new", "other.wav"))
    return seen == await s.read("out.wav") and (await s.stat("other.wav")).exists

@scenario
async def falls_back(ctx, s):
    await s.write("a", "a")
    with contextlib.suppress(rota.ProgramFailed):
        await s.ffmpeg(BAD)
    return (await s.read("a")).decode()

@scenario
async def looks_and_falls_back(ctx, s):
    await s.ffmpeg(tone("differs"))
    seen = await s.read("out.wav")
    with contextlib.suppress(rota.ProgramFailed):
        await s.ffmpeg(BAD)
    return seen == await s.read("out.wav")

@scenario
async def varies_its_names(ctx, s):
    name = f"{uuid.uuid4()}.wav"
    await s.ffmpeg(tone("differs", name))
    seen = await s.read(name)
    with contextlib.suppress(rota.ProgramFailed):
        await s.ffmpeg(BAD)
    return seen == await s.read(name)

@scenario
async def rejects_after_a_look(ctx, s):
    name = f"{uuid.uuid4()}.wav"
    await s.ffmpeg(tone("unique", name))
    await s.read(name)
    return (await s.ffmpeg(BAD, check=False)).exit_code != 0

@scenario
async def sees_a_unique_file(ctx, s):
    await s.ffmpeg(tone("unique"))
    seen = await s.read("out.wav")
    await s.ffmpeg(BAD, check=False)
    return seen == await s.read("out.wav")

async def make_and_read(s):
    await s.ffmpeg(tone("differs", "any.wav"))
    return (await s.read("any.wav")).hex()

async def convert(s):
    return (await s.ffmpeg(copy("needs-new", "any.wav", "out.wav"), check=False)).exit_code

@scenario
async def looks_in_a_step(ctx, s):
    await ctx.step("a", make_and_read, s)
    return await ctx.step("b", convert, s)

@scenario
async def looks_after_a_step(ctx, s):
    await ctx.step("a", make_and_read, s)
    seen = await s.read("any.wav")
    return [await ctx.step("b", convert, s), seen == await s.read("any.wav")]

@scenario
async def falls_back_after_a_step(ctx, s):
    seen = await ctx.step("a", make_and_read, s)
    await s.ffmpeg(BAD, check=False)
    return seen == (await s.read("any.wav")).hex()

@scenario
async def looks_in_its_only_step(ctx, s):
    async def work():
        await make_and_read(s)
        return await convert(s)
    return await ctx.step("a", work)

@app.job("occupies")
async def occupies(ctx, payload):
    async with ctx.session("video.compile", require_labels=["new"]):
        while not pathlib.Path("go").exists():
            await asyncio.sleep(0.05)

async def stage_a_tone(ctx, s):
    key = f"{ctx.job.id}/in.wav"
    if runs[ctx.job.id] == 1:
        await app.objects.put(key, bytes.fromhex(HEADER) + bytes(16))
    await s.stage("any.wav", source=key)
    return key, await s.read("any.wav")

@scenario
async def edits_in_place(ctx, s):
    key, original = await stage_a_tone(ctx, s)
    await s.ffmpeg(tone("edited", "in.wav"))
    await s.publish("in.wav", to=key)
    return [await convert(s), original == await s.read("any.wav") != await app.objects.read(key)]

@scenario
async def edits_a_set_in_place(ctx, s):
    key, original = await stage_a_tone(ctx, s)
    await s.ffmpeg(tone("edited", "in.wav"))
    await s.publish_set(["in.wav"], to=str(ctx.job.id))
    return [await convert(s), original == await s.read("any.wav") != await app.objects.read(key)]

@scenario
async def deletes_its_source(ctx, s):
    key, original = await stage_a_tone(ctx, s)
    await app.objects.delete(key)
    return [await convert(s), original == await s.read("any.wav")]

@scenario
async def needs_both(ctx, s):
    await s.ffmpeg(tone("needs-old"))
    done = await s.ffmpeg(tone("needs-new", "other.wav"), check=False)
    return [done.exit_code, (await s.stat("out.wav")).exists]

@scenario
async def cancels_the_move(ctx, s):
    await s.write("a", "a")
    first, encoding = s.channel, asyncio.ensure_future(s.ffmpeg(tone("needs-new")))
    while not first.closed:
        await asyncio.sleep(0.001)
    encoding.cancel()
    return (await s.read("a")).decode()

@scenario
async def abandons_a_write(ctx, s):
    writing = asyncio.ensure_future(s.write("a", "a"))
    while not s.mover.op_queue.is_busy:
        await asyncio.sleep(0)
    writing.cancel()
    await s.ffmpeg(tone("needs-new"))
    return [writing.cancelled(), (await s.stat("a")).exists]

@scenario
async def replaces_its_source(ctx, s):
    key = f"{ctx.job.id}.txt"
    if runs[ctx.job.id] == 1:
        await app.objects.put(key, b"old")
    await s.stage("in.txt", source=key)
    seen = await s.read("in.txt")
    await app.objects.put(key, b"new")
    await s.ffmpeg(tone("needs-new"), check=False)
    return seen == await s.read("in.txt")

@scenario
async def mixes_no_segments(ctx, s):
    await s.ffmpeg(tone("differs", "part.ts"))
    first = await s.publish("part.ts")
    await s.ffmpeg(tone("needs-new"))
    return first.sha256 == (await s.publish("part.ts")).sha256

@scenario
async def verified(ctx, s):
    await s.ffmpeg(["-f", "lavfi", "-i", "sine=duration=3", "-metadata", "title=short", "out.wav"])
    await s.publish("out.wav", expect=rota.Media(duration_s=3))
    return "delivered"

@scenario
async def verified_set(ctx, s):
    await s.ffmpeg(["-f", "lavfi", "-i", "sine=duration=3", "-metadata", "title=short", "out.wav"])
    return [*await s.publish_set(".", to=f"set-{ctx.job.id}", expect=rota.Media(duration_s=3))]

@scenario
async def ordered(ctx, s):
    await s.ffmpeg(["-f", "lavfi", "-i", "sine=duration=3", "-metadata", "title=short", "out.wav"])
    await s.publish("out.wav")
    return "delivered"

@scenario
async def outlives_its_runner(ctx, s):
    await s.write("a", "a")
    first = s.job_id
    await ctx.step("ready", lambda: None)
    while s.job_id == first:
        await s.stat("a")
        await asyncio.sleep(0.05)
    return (await s.read("a")).decode()
"""
SCRIPT = """
case "$*" in *{refused}*) echo "Decoder not found" >&2; exit 1;; esac
set -- "${{@//differs/{name}}}"
set -- "${{@//unique/$SRANDOM}}"
set -- "${{@//duration=3/duration={length}}}"
"""


def ffmpeg_of(folder, *, refused, length):
    return scripted_ffmpeg(folder, SCRIPT.format(refused=refused, name=folder.name, length=length))


@pytest.fixture
async def pool(migrated_dsn, tmp_path):
    async with pool_of(migrated_dsn, tmp_path) as pool:
        pool.worker(PROGRAM)
        pool.old, _ = await asyncio.gather(
            pool.runner("old", ROTA_FFMPEG=ffmpeg_of(tmp_path / "old", refused="needs-new", length=1)),
            pool.runner(
                "new", ROTA_FFMPEG=ffmpeg_of(tmp_path / "new", refused="needs-old", length=3), ROTA_RUNNER_SLOTS="2"
            ),
        )
        yield pool


async def run(pool, task, payload=None, **options):
    """Returns the task's result, the job's runs and its tries, and the runners of its sessions."""
    await pool.until("bool_and(free_slots > 0) FROM rota.connected_runners")
    job = await pool.app.enqueue(task, payload or {}, **options)
    result = await pool.result(job)
    runners, credits = await pool.sessions(job)
    assert credits < 2, "the work is charged once"
    return (*result, runners)


async def test_a_task_sees_only_a_final_refusal(pool):
    header = "524946463400000057415645666d74201000000001000100401f0000803e0000020010006461746110000000"
    await pool.app.objects.put("in.wav", bytes.fromhex(header) + bytes(16))
    moved = ["old", "new"]
    assert await run(pool, "marks_its_upload", max_tries=1) == ("kept", 1, 1, moved)
    assert await run(pool, "unchecked_and_concurrent") == ([0, "a", "out.wav"], 1, 1, moved)
    assert await run(pool, "falls_back") == ("a", 1, 1, moved)
    assert await run(pool, "abandons_a_write") == ([True, True], 1, 1, moved)
    assert await run(pool, "has_looked") == (True, 2, 1, [*moved, "new"])


@pytest.mark.ci
async def test_a_move_never_changes_what_the_task_has_seen(pool):
    assert await run(pool, "step_inside") == (0, 1, 1, ["old", "new"])
    assert (await run(pool, "cancels_the_move"))[:3] == ("a", 1, 1)
    assert (await run(pool, "mixes_no_segments"))[:3] == (True, 2, 1)
    assert await run(pool, "looks_and_falls_back", max_tries=1) == (True, 1, 1, ["old"])
    assert await run(pool, "needs_both") == ([1, True], 1, 1, ["old", "new", "old"])


@pytest.mark.ci
async def test_input_that_every_build_refuses_is_final_although_the_task_has_seen_other_files(pool):
    assert await run(pool, "rejects_after_a_look") == (True, 1, 1, ["old", "new"])
    for task in ("varies_its_names", "looks_and_falls_back", "falls_back_after_a_step"):
        assert await run(pool, task) == (True, 1, 1, ["old", "new", "old"])
    assert await run(pool, "sees_a_unique_file") == (True, 2, 1, ["old", "new", "old", "new"])


@pytest.mark.ci
async def test_the_files_of_finished_steps_are_kept(pool):
    assert await run(pool, "looks_in_a_step") == (0, 1, 1, ["old", "new"])
    assert await run(pool, "looks_after_a_step") == ([1, True], 1, 1, ["old", "new", "old"])
    assert await run(pool, "looks_in_its_only_step") == (0, 2, 1, ["old", "new", "new"])

    for _ in range(2):
        busy = await pool.app.enqueue("occupies", {})
        await pool.until(f"count(accepted_at) = 1 FROM rota.runner_jobs WHERE execution_id = '{busy.id}'")
    job = await pool.app.enqueue("looks_in_a_step", {"wait_s": 1})
    await pool.until(f"count(*) > 2 FROM rota.runner_jobs WHERE execution_id = '{job.id}'")
    (pool.fabric.folder / "go").touch()
    assert await pool.result(job) == [0, 1, 1]


@pytest.mark.ci
async def test_a_task_that_changes_its_source_does_not_run_again(pool):
    for task in ("edits_in_place", "edits_a_set_in_place"):
        assert await run(pool, task) == ([0, True], 1, 1, ["old", "new"])
    assert await run(pool, "deletes_its_source") == ([1, True], 1, 1, ["old"])
    assert await run(pool, "replaces_its_source") == (True, 1, 1, ["old"])
    assert not [*pool.fabric.folder.rglob("originals/*")]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("task", "result", "runs"),
    [("verified", "delivered", 1), ("verified_set", ["out.wav"], 1), ("ordered", "delivered", 2)],
)
async def test_an_output_that_fails_verification_is_made_elsewhere(pool, task, result, runs):
    assert await run(pool, task, {"ordered": task == "ordered"}) == (result, runs, 1, ["old", "new"])


@pytest.mark.ci
async def test_a_session_outlives_a_runner_that_is_killed(pool):
    job = await pool.app.enqueue("outlives_its_runner", {}, max_tries=1)
    await pool.until("count(*) = 1 FROM rota.steps")
    pool.old.signal(signal.SIGKILL)
    assert await pool.app.result(job, timeout_s=120) == ["a", 1, 1]
