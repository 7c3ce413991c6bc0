"""Journal plus hydrate equals the workspace, for random ops and with a fault at every step."""

import asyncio
import contextlib
import itertools
from random import Random

import pytest

import rota
from tests.workspace_rig import TEMPLATE, no_fault, rig_in

SEEDS = (0, *(pytest.param(seed, marks=pytest.mark.ci) for seed in (1, 2)))
PATHS = ("a", "./a", "ab", "a/b", "a//b", "a/b/c", "a/b/", "é/x", "e\u0301/x", "é", "-x", "package.json", "../x")
SOURCE = "uploads/source"


def changes_of(seed, count):
    random = Random(seed)
    kinds = random.choices(("write", "delete", "stage"), (4, 3, 1), k=count)
    return [(kind, random.choice(PATHS), random.randbytes(random.randrange(9))) for kind in kinds]


def after(files, change):
    """The model: returns the files after a change. It ignores the empty folders that would refuse a write."""
    kind, path, content = change
    name = "/".join(part for part in path.split("/") if part not in ("", "."))
    if kind == "delete":
        return {other: data for other, data in files.items() if not f"{other}/".startswith(f"{name}/")}
    return {**files, name: content}


async def apply(rig, ws, files, change):
    """Makes a change, and returns the files that the workspace must have afterwards."""
    kind, path, content = change
    try:
        if kind == "stage":
            rig.data[SOURCE] = content
            await ws.stage(path, source=SOURCE)
            rig.data.pop(SOURCE, None)
        else:
            await (ws.delete(path) if kind == "delete" else ws.write(path, content))
    except rota.OpFailed as error:
        if error.code != "invalid_path":
            raise
        return files
    return after(files, change)


async def restored(rig, iteration="9"):
    async with rig.process().workspace(queue="q", iteration=iteration) as ws:
        await ws.status()
        return rig.files()


class Fault:
    """Calls `strike` at the step with this number."""

    def __init__(self, number, strike):
        self._steps, self._number, self._strike, self.struck = itertools.count(), number, strike, False

    async def __call__(self, step):
        if next(self._steps) == self._number:
            self.struck = True
            await self._strike(step)


async def at_every_step(folder, scenario):
    for number in itertools.count():
        async with rig_in(folder) as rig:
            if not await scenario(rig, number):
                assert number > 10
                return


@pytest.mark.parametrize("seed", range(20))
async def test_a_rebuild_after_any_op_has_the_same_files(tmp_path, seed):
    async with rig_in(tmp_path) as rig:
        files = TEMPLATE
        async with rig.process().workspace() as ws:
            for change in changes_of(seed, 16):
                files = await apply(rig, ws, files, change)
                if Random(repr(change)).random() < 0.3:
                    rig.kill_runner()
                await ws.status()
                assert rig.files() == files
        assert await restored(rig) == files


@pytest.mark.parametrize("seed", SEEDS)
async def test_a_runner_that_is_killed_at_any_step_goes_unnoticed(tmp_path, seed):
    async def scenario(rig, number):
        async def kill(_):
            rig.kill_runner()

        process, files = rig.process(), TEMPLATE
        async with process.workspace() as ws:
            process.objects.at = fault = Fault(number, kill)
            for change in changes_of(seed, 7):
                files = await apply(rig, ws, files, change)
            process.objects.at = no_fault
            await ws.status()
            assert (rig.files(), len(ws.recoveries)) == (files, fault.struck)
        assert await restored(rig) == files
        return fault.struck

    await at_every_step(tmp_path, scenario)


@pytest.mark.parametrize("seed", SEEDS)
async def test_journal_and_workspace_agree_after_a_failed_request_at_any_step(tmp_path, seed):
    async def scenario(rig, number):
        async def fail(step):
            raise rota.ObjectError("down") if "/" in step else rota.GatewayAway("down", after_s=1)

        process, files = rig.process(), TEMPLATE
        async with process.workspace() as ws:
            process.objects.at = fault = Fault(number, fail)
            for change in changes_of(seed, 7):
                try:
                    files = await apply(rig, ws, files, change)
                except rota.ObjectError, rota.GatewayAway:
                    await ws.status()
                    assert rig.files() in (files, after(files, change))
                    files = rig.files()
            process.objects.at = no_fault
            assert rig.files() == files
        assert await restored(rig) == files
        return fault.struck

    await at_every_step(tmp_path, scenario)


@pytest.mark.ci
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("wakes_up", [False, True], ids=["killed", "suspended"])
async def test_the_next_try_continues_after_an_engine_stopped_at_any_step(tmp_path, seed, wakes_up):
    async def scenario(rig, number):
        stopped, resumed, possible = asyncio.Event(), asyncio.Event(), [TEMPLATE]

        async def stop(_):
            stopped.set()
            await resumed.wait()

        process, fault = rig.process(), Fault(number, stop)

        async def first_try():
            files = TEMPLATE
            with contextlib.suppress(rota.SessionLost):
                async with process.workspace(queue="q", iteration="1") as ws:
                    process.objects.at = fault
                    for change in changes_of(seed, 6):
                        possible[:] = [files, after(files, change)]
                        files = await apply(rig, ws, files, change)
                    possible[:] = [files]
            stopped.set()

        task = asyncio.create_task(first_try())
        await stopped.wait()
        rig.kill_runner()
        async with rig.process().workspace(queue="q", iteration="2") as ws:
            await ws.status()
            files = rig.files()
            assert files in possible
            for change in [("write", "second", b"try"), *changes_of(seed + 100, 2)]:
                files = await apply(rig, ws, files, change)
        if wakes_up:
            rig.data[SOURCE] = b"late"
            resumed.set()
            await task
        assert await restored(rig) == files
        task.cancel()
        await asyncio.wait([task])
        return fault.struck

    await at_every_step(tmp_path, scenario)
