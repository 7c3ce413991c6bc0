"""Whichever tries, steps and runners fail, a job's workspace ends as if its work had run once and in order."""

import asyncio
import os
import subprocess
from collections import Counter
from dataclasses import dataclass
from random import Random

import pytest

import rota
from rota.runners.agent.io.sessions import workspace_archives
from rota.runners.client.io import workspace_restore
from rota.runners.journal import plan
from rota.runners.journal.io import packing, state
from rota.testing import in_memory
from tests.workspace_rig import TEMPLATE, rig_in, shell, tree_of, write_files

pytestmark = pytest.mark.ci

FIRST_SEED = int(os.environ.get("ROTA_DEV_SEED", "0"))
SEEDS = [pytest.param(FIRST_SEED + n, marks=() if n < 9 else pytest.mark.soak) for n in range(24)]
"""The first nine reach all the code that the others do."""
SCRIPTS = (
    "mkdir out{n}; seq {n} 300 >out{n}/film",
    "echo {n} >>log",
    "rm -rf dist; mkdir -p dist/empty; for i in 1 2 3; do seq {n} 60 >dist/$i; done; echo {n} >dist/only{n}",
    "mkdir -p dist; seq {n} 90 >dist/2; chmod 755 dist/2",
    "[ -e kept ] || seq {n} 400 >kept",
    "rm -rf a; echo {n} >a",
    "rm -rf a; mkdir -m 711 a; echo {n} >a/{n}",
    "rm -rf ab; ln -s dist ab",
    "rm -rf ab; mkdir ab; cat log >ab/copy || true",
    "rm -f twin one; seq {n} 300 >one; ln one twin",
    "rm -rf a ab log",
    "rm -f one; [ ! -e dist ] || mv dist old{n}",
)
SPOIL = "; echo partial >>log; echo partial >>kept; mkdir -p dist; touch dist/partial; rm -f twin package.json"
FAULTS = (None, None, "in the block", "after the block", "between steps", "runner")


@dataclass(frozen=True)
class Part:
    """A write and some commands. `fault` strikes once. Without `step`, they run outside steps."""

    n: int
    scripts: list[str]
    step: bool
    fault: str | None
    sleeps: bool


def parts_of(random):
    in_steps = random.choice((0.0, 0.6, 0.6, 1.0, 1.0))
    return [
        Part(
            n,
            [random.choice(SCRIPTS).format(n=10 * n + k) for k in range(random.randint(1, 2))],
            random.random() < in_steps,
            random.choice(FAULTS),
            random.random() < 0.3,
        )
        for n in range(random.randint(3, 6))
    ]


def expected(parts, folder):
    """The model: runs everything once, in a plain folder."""
    write_files(folder, TEMPLATE)
    for part in parts:
        write_files(folder, {f"src/{part.n}": b"source"})
        for script in part.scripts:
            subprocess.run(["sh", "-ec", script], cwd=folder, check=True)
    return comparable(tree_of(folder))


def comparable(tree):
    """Leaves out the modes that a write gives its file."""
    return {path: found[-1] if path.parts[0] == "src" else found for path, found in tree.items()}


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    """Makes these small files take every way into the journal and out of it."""
    monkeypatch.setattr(packing, "LARGE_BYTES", 1000)
    monkeypatch.setattr(packing, "PACK_BYTES", 400)
    monkeypatch.setattr(plan, "WHOLE_BYTES_MIN", 500)
    monkeypatch.setattr(workspace_restore, "REMOVALS_MAX", 1)
    monkeypatch.setattr(state, "COMPACT_AFTER_COMMANDS", 3)
    monkeypatch.setattr(workspace_archives, "PART_BYTES", 700)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("encloses", [False, True], ids=["a block in each part", "one block"])
async def test_failed_work_leaves_nothing_and_finished_work_loses_nothing(tmp_path, seed, encloses):
    random = Random(seed)
    parts, runs, trees, app = parts_of(random), Counter(), [], rota.App()

    async def work(ws, part, fault):
        await ws.write(f"src/{part.n}", "source")
        for script in part.scripts:
            rig.command = shell(
                script + (SPOIL if fault and fault.endswith("block") and script is part.scripts[-1] else "")
            )
            await ws.exec("npm run build", check=True)
        if fault == "runner":
            lost = tree_of(rig.job.folder)
            rig.kill_runner()
            await ws.status()
            assert tree_of(rig.job.folder) == lost
        if fault == "in the block":
            raise ConnectionError

    async def attempt(ws, part) -> None:
        runs[part.n] += 1
        fault = part.fault if runs[part.n] == 1 else None
        if ws is not None:
            await work(ws, part, fault)
        else:
            async with rota.current().workspace() as own:
                await work(own, part, fault)
        if fault == "after the block":
            raise ConnectionError

    async def all_parts(ctx, ws):
        for part in parts:
            await (ctx.step(f"part {part.n}", attempt, ws, part) if part.step else attempt(ws, part))
            if part.fault == "between steps" and (part.n, "between") not in runs:
                runs[part.n, "between"] = 1
                raise ConnectionError
            if part.sleeps:
                await ctx.sleep(f"sleep {part.n}", 3600)

    @app.job(max_tries=20, retry=rota.Fixed(0), retry_on=ConnectionError)
    async def film(ctx: rota.Context) -> None:
        if not encloses:
            await all_parts(ctx, None)
        async with ctx.workspace() as ws:
            if encloses:
                await all_parts(ctx, ws)
            await ws.status()
            trees.append(comparable(tree_of(rig.job.folder)))

    async with rig_in(tmp_path) as rig:
        app.use_sessions(rig.process().engine)
        with in_memory(app, replay_steps=random.random() < 0.3) as queue:
            job = await app.enqueue(film, tenant="acme")
            await queue.drain(for_s=86400)
            await app.result(job, timeout_s=0)
    assert trees == [await asyncio.to_thread(expected, parts, tmp_path / "model")]
