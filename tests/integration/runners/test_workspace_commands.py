"""The ops of a workspace that need its container: opening, `exec`, `render` and `status`, in the real runtimes."""

# ruff: noqa: F811 - the imported fixtures

import asyncio
import hashlib
import os
import uuid

import psutil
import pytest

from rota.io import timeouts
from rota.runners.workspaces.runtime import ContainerLimits
from tests.integration.object_servers import small_disk
from tests.integration.runners.workspace_ops import LIMIT_S, MIB, file_workspaces, workspaces  # noqa: F401

pytestmark = pytest.mark.ci


def processes_with(word):
    return [found for found in psutil.process_iter(["cmdline"]) if word in " ".join(found.info["cmdline"] or ())]


def first_process_around(process):
    """Returns process 1 of the container that a process runs in."""
    namespace = os.readlink(f"/proc/{process.pid}/ns/pid")
    assert namespace != os.readlink("/proc/self/ns/pid")
    while os.readlink(f"/proc/{process.ppid()}/ns/pid") == namespace:
        process = process.parent()
    return process


def long_sleep():
    """Returns a command line that no other process has."""
    return f"sleep 600.{uuid.uuid4().int % 10**12}"


async def until(condition):
    async with asyncio.timeout(LIMIT_S):
        while not condition():
            await asyncio.sleep(0.05)


@pytest.mark.matrix
async def test_the_template_renders_and_the_result_is_published(workspaces):
    workspace = workspaces.start({"executionId": "e", "template": {"name": "canvas", "version": "1.0.0"}})
    args = ['--props={"title":"a/b: c"}', "--frames=0-3", "--scale=0.1"]
    put_url = await workspace.store.mint_put("video", content_type="video/mp4")
    result = await workspace.ok("render", compositionId="Main", args=args, putUrl=put_url, outputName="new/a b.mp4")
    video = b"".join([chunk async for chunk in workspace.store.read("video")])
    assert video[4:8] == b"ftyp"
    assert result == {
        "bytes": len(video),
        "sha256": hashlib.sha256(video).hexdigest(),
        "durationMs": result["durationMs"],
    }
    assert (1.0, "4/4") in workspace.progress
    listed = await workspace.ok("exec", command="npx", args=["remotion", "compositions", "--quiet"], timeoutSec=LIMIT_S)
    assert (listed["exitCode"], listed["stdout"]) == (0, "Main\n")


@pytest.mark.matrix
async def test_the_container_and_the_runner_can_use_each_others_files(workspaces):
    workspace = await workspaces.open()
    await workspace.write("written/a", "1")
    await workspace.ok("stage", **await workspace.entry("staged/a", b"2"), maxBytes=1)
    await workspace.ok("hydrate", manifest=[await workspace.entry("restored/a", b"3")])
    script = """set -e
    for folder in written staged restored; do cat $folder/a >&2; echo >> $folder/a; touch $folder/b; done
    mkdir -p locked/inner; printf made > locked/inner/file; chmod 000 locked/inner/file locked/inner locked .
    exit 3"""
    result = await workspace.ok("exec", **await workspace.script(script))
    assert (result["exitCode"], result["stderr"][:3]) == (3, "123")
    assert await workspace.read("locked/inner/file") == "made"
    assert await workspace.ok("deletePath", path="locked") == {"deleted": True}
    assert (await workspace.ok("exec", **await workspace.script("true")))["exitCode"] == 0


async def test_a_bad_template_or_job_field_fails_every_op_with_its_cause(file_workspaces):
    for spec, code, cause in [
        ({"template": {"name": "blank"}}, "invalid_args", "no template 'blank'. Its templates: canvas."),
        ({"template": {"name": "canvas", "version": "2"}}, "invalid_args", "has version '1.0.0'"),
        ({"template": "canvas"}, "invalid_args", "{name, version}"),
        ({"template": {"name": "canvas/src"}}, "invalid_path", "not a path"),
        ({"template": {"name": ".."}}, "invalid_path", "spec.template.name"),
        ({"executionId": "/tmp/x"}, "invalid_path", "spec.executionId"),
    ]:
        workspace = file_workspaces.start(spec)
        for op in ("listFiles", "status"):
            error = await workspace.fails(op, code)
            assert cause in error.message and not error.retryable
        assert await workspace.ok("close") == {}


async def test_refused_commands_do_not_run(file_workspaces):
    workspace = await file_workspaces.open()
    args = await workspace.script("touch ran", "render")
    await workspace.fails("exec", "exec_not_allowed", **args | {"args": ["run", "render", "--", "x"]})
    await workspace.fails("exec", "exec_not_allowed", **args | {"command": "npm\n"})
    await workspace.fails("exec", "invalid_path", command="npx", args=["remotion", "still", "--out=/x"], timeoutSec=9)
    render = {"compositionId": "Main", "args": [], "putUrl": await workspace.store.mint_put("a"), "outputName": "a"}
    await workspace.fails("render", "invalid_path", **render | {"args": ["../x"]})
    await workspace.fails("render", "publish_failed", **render | {"putUrl": "no url"})
    assert "ran" not in await workspace.paths()


async def test_long_output_keeps_its_start_and_end_and_fits_a_message(file_workspaces):
    workspace = await file_workspaces.open()
    flood = "echo first; head -c 20000000 /dev/zero; echo last"
    result = await workspace.ok("exec", **await workspace.script(f"{flood}; ({flood}) >&2"))
    assert result["truncated"] and result["stdoutTruncated"] and result["stderrTruncated"]
    for text in (result["stdout"], result["stderr"]):
        assert "first\n" in text and "bytes cut" in text and text.endswith("last\n")


@pytest.mark.matrix
async def test_a_timeout_and_a_cancellation_end_all_processes(workspaces):
    workspace, sleep = await workspaces.open(), long_sleep()
    args = await workspace.script(f"setsid {sleep} & {sleep}")
    assert (await workspace.fails("exec", "timeout", **args | {"timeoutSec": 1})).retryable
    assert not processes_with(sleep)
    running = asyncio.create_task(workspace.fails("exec", "cancelled", **args))
    await until(lambda: len(processes_with(sleep)) == 2)
    workspace.cancelled.set()
    await running
    assert not processes_with(sleep)
    workspace.cancelled.clear()
    status = await workspace.ok("status")
    assert (status["workspaceReady"], status["openProcesses"]) == (True, 0)


async def test_a_limit_is_named_when_the_command_then_hangs(workspaces, monkeypatch):
    workspace = await workspaces.open(container=ContainerLimits(pids=48, memory_bytes=512 * MIB, cpus=1))
    args = await workspace.script("perl -e 'while (defined($p = fork)) { $p or sleep 600 } mkdir q(full); sleep 600'")
    wait_any = timeouts.wait_any

    async def expire_when_full(futures, timeout_s):
        if timeout_s != 100:
            return await wait_any(futures, timeout_s)
        await until((workspace.folder / "full").exists)
        return False

    monkeypatch.setattr(timeouts, "wait_any", expire_when_full)
    result = await workspace.ok("exec", **args | {"timeoutSec": 100})
    assert (result["exitCode"], result["limit"]) == (137, "pids") and "timeout" in result["stderr"]
    assert "limit" not in await workspace.ok("exec", **await workspace.script("true"))


async def test_a_command_is_stopped_at_the_quota_and_only_its_files_are_removed(file_workspaces):
    workspace = await file_workspaces.open(session_bytes_max=2 * MIB)
    await workspace.write("source", "kept")
    sparse = await workspace.ok("exec", **await workspace.script("truncate -s 1T sparse"))
    assert sparse["exitCode"] == 0 and (await workspace.ok("status"))["diskUsedBytes"] < MIB
    before = await workspace.paths()
    for script in (
        "touch source tsconfig.json; mkdir many; cd many; seq 1000 | xargs touch; chmod 000 .; sleep 600",
        "head -c 3000000 /dev/zero > quick",
    ):
        error = await workspace.fails("exec", "disk_full", **await workspace.script(script))
        assert "runner_quota_mib" in error.message and not error.retryable
        assert await workspace.paths() == before
    assert await workspace.ok("deletePath", path="sparse") == {"deleted": True}


async def test_disk_full_keeps_a_written_file_that_the_command_moved_and_names_what_differs(file_workspaces):
    workspace = await file_workspaces.open(session_bytes_max=2 * MIB)
    for name in ("moved", "deleted", "edited", "untouched"):
        await workspace.write(name, name)
    script = "mkdir new; mv moved new/name; rm deleted; echo more >> edited; head -c 3000000 /dev/zero > large"
    error = await workspace.fails("exec", "disk_full", **await workspace.script(script))
    assert "removed: 'large'." in error.message and error.message.endswith("restored: 'deleted', 'edited', 'moved'.")
    assert (await workspace.read("new/name"), await workspace.read("edited")) == ("moved", "editedmore\n")


async def test_a_deleted_file_that_fills_the_disk_stops_its_command(file_workspaces, tmp_path):
    with small_disk(tmp_path / "disk", "size=16m") as disk:
        workspace = await file_workspaces.open(root=disk, floor_bytes=8 * MIB)
        script = "exec 3> hidden; rm hidden; head -c 14000000 /dev/zero >&3; sleep 600"
        assert (await workspace.fails("exec", "disk_full", **await workspace.script(script))).retryable
        assert (await workspace.ok("exec", **await workspace.script("true")))["exitCode"] == 0


@pytest.mark.soak
async def test_a_render_publishes_only_what_it_has_just_written(file_workspaces):
    workspace = await file_workspaces.open(output_bytes_max=100)
    put_url = await workspace.store.mint_put("out", content_type="application/octet-stream")
    args = {"compositionId": "Main", "args": ["--a=b c", "$(id)"], "putUrl": put_url, "outputName": "out/result"}
    await workspace.write("out/result", "stale")
    for script, code, cause in [
        ("true", "render_failed", "wrote nothing to 'out/result'"),
        ('echo partial > "$2"; echo broken >&2; exit 2', "render_failed", "broken"),
        ('head -c 101 /dev/zero > "$2"', "output_too_large", "101 bytes"),
        ('ln -s ../../package.json "$2"', "invalid_path", "symbolic link"),
    ]:
        await workspace.script(script, "render")
        error = await workspace.fails("render", code, **args)
        assert cause in error.message and not error.retryable
        assert code != "render_failed" or await workspace.paths(path="out") == []
    assert await workspace.store.head("out") is None
    await workspace.ok("deletePath", path="out")
    await workspace.script("kill -KILL $$", "render")
    assert (await workspace.fails("render", "render_failed", **args)).retryable
    await workspace.script('printf "%s|" "$@" > "$2"', "render")
    await workspace.ok("render", **args)
    assert await workspace.read("out/result") == "Main|out/result|--a=b c|$(id)|"
    typed = await workspace.store.mint_put("typed", content_type="video/x-own")
    await workspace.ok("render", **args | {"putUrl": typed, "contentType": "video/x-own"})
    assert (await workspace.store.head("typed")).content_type == "video/x-own"


@pytest.mark.matrix
async def test_a_dead_container_is_replaced_and_keeps_its_files(workspaces):
    workspace, sleep = await workspaces.open(), long_sleep()
    args = await workspace.script(f"[ -e made ] || {{ touch made; {sleep}; }}")
    running = asyncio.create_task(workspace.fails("exec", "container_unavailable", **args))
    await until(lambda: processes_with(sleep))
    first_process_around(processes_with(sleep)[0]).kill()
    assert (await running).retryable
    assert (await workspace.ok("exec", **args))["exitCode"] == 0
