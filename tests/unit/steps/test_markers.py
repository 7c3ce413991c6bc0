"""`ctx.patched` is false exactly for the jobs that have passed it, after any series of deployments."""

import asyncio
from hashlib import sha256
from random import Random

import pytest
from msgspec import structs

import rota
from rota.steps.markers import Marker
from rota.testing import in_memory
from rota.testing.steps import StepsOfRun
from tests.unit.steps.io.test_decisions import app, finish, replay_steps
from tests.unit.steps.stored import step

__all__ = ["app", "replay_steps"]  # fixtures


async def answers_after(versions, *, replay_steps=False, without_turns=False):
    """Runs a job on each version of its code, and returns the answers of its markers.

    `a` is a step, `W` a wait, `?m` a marker and `~` other work. Commas separate branches, which a semicolon joins.
    The signals after `|` are sent before the version runs.
    """
    app, answers = rota.App(settings=rota.Settings()), {}

    async def follow(ctx, calls):
        for name in calls.split():
            if name == "~":
                await asyncio.sleep(0.01)
            elif name[0] == "?":
                answer = await ctx.patched(name)
                assert answers.setdefault(name[1:], answer) == answer
            else:
                await (ctx.wait(name) if name.isupper() else ctx.step(name, asyncio.sleep, 0))

    @app.job(max_tries=1)
    async def flow(ctx):
        for part in code.split(";"):
            branches = [follow(ctx, calls) for calls in part.split(",")]
            await (asyncio.gather(*branches) if branches[1:] else branches[0])

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(flow)
        for version in versions:
            code, _, signals = version.partition("|")
            for name in signals.split():
                await app.signal(job, name)
            queue._store.steps._wake(job.id, queue._store.steps._rows.time(None))
            await queue.drain()
            assert (status := await app.status(job)).state != "failed", status.error
            if without_turns:
                steps = queue._store.steps._steps[job.id]
                steps |= {name: structs.replace(step, turn=None, after_turn=None) for name, step in steps.items()}
    return answers


@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        (["a b W", "?k a b W", "?k a ?m b W"], False),
        (["a b W", "a new b W", "a new ?m b W"], False),
        (["a b W", "a NEW b W", "a NEW c ?m b W | NEW"], False),
        (["a b W", "a b ?m W | W"], False),
        (["a W", "a new W", "a W ?m | W"], True),
        (["a W", "?k a W", "a W ?m | W"], True),
        (["a, b, c; W", "W ?m | W"], True),
        (["a b c, d e; W", "a b c, d ?m e; W"], False),
        (["a b, c ~ d W", "a new ?m b, c ~ d W"], False),
        (["a b, c ~ d W", "a new b, c ~ d W", "a new ~ ?m b, c d W | W"], False),
        (["x; a b, c d W", "new x; a ~ ?m b, c d W | W"], False),
        (["a V, b c d W", "a V ?m, b c d W | V"], True),
        (["?m a ?m b, ?m c, d ?m; W ?m", "?m a ?m b, ?m c, d ?m; W ?m | W"], True),
        (["a b W c", "?m a ?m b W ?m c | W"], False),
        (["V a, W b | W", "V c ?m a, W ~ d ?m b | V"], False),
    ],
    ids=str,
)
async def test_a_marker_after_deployments(versions, expected, replay_steps):
    assert (await answers_after(versions, replay_steps=replay_steps))["m"] is expected


@pytest.mark.parametrize(
    ("versions", "expected"), [(["a W", "new a W", "new ?m a W"], False), (["a b W", "b W ?m | W"], True)]
)
async def test_a_marker_among_steps_that_were_stored_without_turns(versions, expected):
    assert (await answers_after(versions, without_turns=True))["m"] is expected


@pytest.mark.parametrize("versions", [["a e V, b c d W", "a V ?m, b d W | V"], ["a V, b c W", "V, b W; ?m | V W"]])
async def test_steps_that_are_removed_from_branches_do_not_count_as_ahead(versions):
    assert (await answers_after(versions))["m"]


async def test_markers_in_random_series_of_deployments():
    for seed in range(30):
        random, calls, expected = Random(seed), list("aAbBcCdDeEf"), {}
        versions, waits = [" ".join(calls)], list("ABCDE")
        for number in range(5):
            calls.remove(random.choice([name for name in calls if name.islower()]))
            for name in (f"s{number}", f"?m{number}"):
                calls.insert(random.randint(0, len(calls)), name)
            expected[f"m{number}"] = calls.index(name) > calls.index(waits[0])
            versions.append(f"{' '.join(calls)} | {waits.pop(0) if random.random() < 0.7 else ''}")
        assert (await answers_after(versions)).items() <= expected.items(), versions


async def test_a_marker_in_a_loop_is_stored_once(app):
    @app.job
    def flow(ctx):
        return [ctx.patched_sync("m" * 200) for _ in range(3)]

    with in_memory(app, replay_steps=True) as queue:
        job = await app.enqueue(flow)
        assert await finish(app, queue, job) == [True] * 3
        assert len(queue._store.steps.load(job.id).steps) == 1


async def test_a_crash_that_loses_a_marker_leaves_it_true(app, monkeypatch):
    write = StepsOfRun.write

    async def loses_the_marker(services, one, *, blocking):
        if one.name == "m" and one.lease.epoch == 1:
            await asyncio.sleep(0)
            raise ConnectionError
        return await write(services, one, blocking=blocking)

    monkeypatch.setattr(StepsOfRun, "write", loses_the_marker)

    @app.job
    async def flow(ctx):
        return await asyncio.gather(ctx.patched("m"), ctx.sleep("pause", 10))

    with in_memory(app) as queue:
        assert await finish(app, queue, await app.enqueue(flow)) == [True, None]


@pytest.mark.parametrize(
    ("name", "prefix"),
    [("m" * 170, "m" * 170), ("m" * 171, "m" * 170 + "…" + sha256(b"m" * 171).hexdigest()[:8])],
    ids=["short", "long"],
)
def test_each_further_call_of_a_marker_has_a_name_of_its_own(name, prefix):
    marker = Marker(name)
    assert (marker.answer, marker.is_stored) == (None, False)
    assert [marker.next_name() for _ in range(3)] == [name, f"{prefix} (call 2)", f"{prefix} (call 3)"]


@pytest.mark.parametrize(
    ("stored", "answer"),
    [
        (step("m", result="true"), True),
        (step("m (call 2)", result="false"), False),
        (step("m", state="waiting"), None),
        (step("more", result="true"), None),
    ],
)
def test_any_call_that_has_ended_has_the_answer_of_its_marker(stored, answer):
    assert Marker("m").stored_answer([stored]) is answer
