"""Commands in a real container: their output, their end, and the container's own end."""

import asyncio
import hashlib
import os
import signal

import psutil
import pytest

from rota.runners.failures import OpFailure
from tests.integration.runners.containers.runtimes import LIMITS, Result, cancel, names_in, until

pytestmark = pytest.mark.ci


@pytest.mark.matrix
async def test_exit_codes_and_arguments_arrive_unchanged(sandbox):
    assert await sandbox.sh("pwd; echo e >&2; exit 7") == Result(7, None, "/workspace\n", "e\n")
    assert (await sandbox.sh("kill -TERM $$")).exit_code == 128 + signal.SIGTERM
    assert (await sandbox.run("printf", "[%s]", "", "$HOME; *", "é\n", "")).stdout == "[][$HOME; *][é\n][]"
    assert await sandbox.run("no such; program") == Result(
        127, None, "", "no such; program: No such file or directory\n"
    )
    assert (await sandbox.run("cat")).stdout == ""
    for invalid in ([], ["echo", "a\0b"], ["echo", "\ud800"]):
        with pytest.raises(OpFailure) as caught:
            await sandbox.run(*invalid)
        assert caught.value.error.code == "invalid_args"
    assert (await sandbox.run("echo", "x" * 1_000_000)).exit_code == 127
    await sandbox.assert_idle_and_usable()


async def test_three_streams_of_binary_output_arrive_whole(sandbox):
    data = os.urandom(3_000_000)
    (sandbox.folder / "data").write_bytes(data)
    digests = [hashlib.sha256() for _ in range(3)]
    await sandbox.container.run(
        ["sh", "-c", "cat data >&3 & cat data >&2 & cat data; wait"],
        stdout=digests[0].update,
        stderr=digests[1].update,
        fd3=digests[2].update,
    )
    assert {digest.digest() for digest in digests} == {hashlib.sha256(data).digest()}


async def test_a_command_ends_with_everything_that_it_started(sandbox):
    result = await sandbox.sh("setsid sleep 600 & (setsid sh -c 'sleep 600 &' &); nohup sleep 600 & echo done")
    assert (result.exit_code, result.stdout) == (0, "done\n")
    await sandbox.assert_idle_and_usable()


async def test_orphans_are_reaped_while_the_command_runs(sandbox):
    running = await sandbox.started("sh", "-c", "for i in 1 2 3 4 5; do (true &); done; echo; exec sleep 600")

    async def alone():
        return await sandbox.container.processes() == 1

    await until(alone)
    await cancel(running)


async def test_cancelling_ends_a_command_that_floods_its_output(sandbox):
    await sandbox.sh("touch /tmp/same")
    await cancel(await sandbox.started("sh", "-c", "trap '' TERM; setsid yes & yes >&2"))
    await sandbox.assert_idle_and_usable()
    assert (await sandbox.sh("test -e /tmp/same")).exit_code == 0


async def test_an_exception_in_a_callback_ends_the_command(sandbox):
    with pytest.raises(ZeroDivisionError):
        await sandbox.container.run(["yes"], stdout=lambda _: 1 / 0, stderr=print)
    await sandbox.assert_idle_and_usable()


@pytest.mark.matrix
@pytest.mark.parametrize("killed", ["supervisor", "runtime's process"])
async def test_a_container_that_dies_fails_its_command_and_is_replaced(runtime, sandbox, killed):
    marker = f"marker-{os.getpid()}"
    running = await sandbox.started("perl", "-e", "open F, '>kept'; $| = 1; print 1; sleep", marker)
    [command] = [entry for entry in psutil.process_iter(["cmdline"]) if marker in (entry.info["cmdline"] or ())]
    (command.parent() if killed == "supervisor" else sandbox.container._supervisor.process).kill()
    with pytest.raises(OpFailure) as caught:
        await running
    assert caught.value.error.code == "container_unavailable"

    async def removed():
        return not await names_in(runtime)

    await until(removed)  # Podman's own cleanup may still be removing it.
    assert (await sandbox.run("ls")).stdout == "kept\n"


async def test_stop_ends_the_running_command_and_leaves_nothing(runtime, sandbox):
    running = await sandbox.started("sh", "-c", "echo; sleep 600")
    await asyncio.gather(sandbox.container.stop(), sandbox.container.stop())
    assert await names_in(runtime) == set()
    for command in (running, sandbox.run("true")):
        with pytest.raises(OpFailure, match="stopped"):
            await command
    assert await sandbox.container.processes() == 0


@pytest.mark.parametrize("delay_s", [0, 0.04])
async def test_a_cancelled_start_leaves_nothing(runtime, tmp_path, delay_s):
    children = set(psutil.Process().children())
    (tmp_path / "session").mkdir()
    starting = asyncio.create_task(runtime.start(tmp_path / "session", LIMITS))
    await asyncio.sleep(delay_s)
    if starting.done():
        await starting.result().stop()
    else:
        await cancel(starting)
    assert await names_in(runtime) == set()
    assert set(psutil.Process().children()) <= children


async def test_a_missing_folder_is_reported(runtime, tmp_path):
    with pytest.raises(OpFailure, match=r"No such file|Can't find") as caught:
        await runtime.start(tmp_path / "missing", LIMITS)
    assert caught.value.error.code == "container_unavailable"
    assert await names_in(runtime) == set()
