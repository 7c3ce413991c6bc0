"""The result of an op keeps `from_runner` when a step returns it, on the first run and on a replay."""

from dataclasses import dataclass

import pydantic
import pytest

import rota
from rota.interfaces.sessions import Published, Stat, marked
from rota.interfaces.workspaces import ExecDone
from rota.testing import in_memory
from tests.integration.runners.local_apps import COMPILE, TONE, WAIT_S, local_app
from tests.integration.runners.test_session_steps import working


@dataclass
class Film:
    outputs: dict[int, Published]
    build: ExecDone


class Report(pydantic.BaseModel):
    outputs: list[Published] = pydantic.Field(alias="Outputs")


def local(key="a"):
    return marked(Published(key, 1, "0"), False)


def remote(key="a"):
    return marked(Published(key, 1, "0"), True)


@pytest.mark.parametrize(
    ("kind", "value", "results", "expected"),
    [
        (Published, local(), lambda got: [got], [False]),
        (Published, remote(), lambda got: [got], [True]),
        (list[Published], [local(), remote(), local()], list, [False, True, False]),
        (dict[str, Published], {"a.b": local(), "c": local()}, dict.values, [False, False]),
        (frozenset[Published], frozenset({local("a"), local("b")}), list, [False, False]),
        (frozenset[Published], frozenset({local("a"), remote("b")}), list, [True, True]),
        (tuple[Stat, Published], ({"exists": True, "bytes": 1}, local()), list, [True, False]),
        (Report, Report(Outputs=[remote(), local()]), lambda got: got.outputs, [True, False]),
        (
            Film, Film({1: remote()}, marked(ExecDone(0, "", "", 1.0), False)),
            lambda got: [got.outputs[1], got.build], [True, False],
        ),
    ],
)  # fmt: skip
async def test_each_result_in_a_value_keeps_its_own_origin(kind, value, results, expected):
    app, seen = rota.App(), []

    @app.job
    async def work(ctx: rota.Context) -> None:
        got = await ctx.step("make", lambda: value, type=kind)
        seen.append([result.from_runner for result in results(got)])
        await ctx.wait("go")

    with in_memory(app, replay_steps=True) as queue:
        job = await app.enqueue("work")
        await queue.drain()
        await app.signal(job, "go")
        await queue.drain()
    assert len(seen) > 1 and all(marks == expected for marks in seen)


@pytest.mark.soak
async def test_the_mark_survives_in_the_database_and_is_not_in_the_stored_json(migrated_dsn, tmp_path):
    seen = []
    async with local_app(tmp_path, dsn=migrated_dsn) as app:

        async def encode() -> Published:
            async with rota.current().session(COMPILE) as session:
                await session.ffmpeg([*TONE, "a.wav"])
                return await session.publish("a.wav", to="a.wav")

        @app.job(retry=rota.Fixed(0))
        async def work(ctx: rota.Context) -> None:
            seen.append((await ctx.step("encode", encode)).from_runner)
            assert ctx.job.tries > 1

        async with working(app):
            await app.result(await app.enqueue("work"), timeout_s=WAIT_S)
        (row,) = await (await app._database()).fetch("SELECT result::text FROM rota.steps")
    assert seen == [False, False] and "runner" not in row["result"]
