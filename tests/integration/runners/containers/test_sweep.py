"""The containers of a killed process end with it or are swept, and those of a live process stay."""

import contextlib
import os
import subprocess
import sys

import psutil
import pytest

from tests.docker.engines import OWN_ENGINE
from tests.integration.runners.containers.runtimes import names_in, sandbox_of, until
from tests.pages import ROOT

pytestmark = pytest.mark.soak

OWNER = """
import asyncio, os, pathlib, sys
from tests.integration.runners.containers.runtimes import runtime_named, sandbox_of

async def main(name, folder, fork):
    async with sandbox_of(await runtime_named(name, folder), folder / "killed") as sandbox:
        running = await sandbox.started("perl", "-e", "$| = 1; print 1; sleep", str(folder))
        if fork and os.fork() == 0:
            sys.stdin.read()  # Until then, this copy keeps the supervisor's stdin open.
            os._exit(0)
        print("running", flush=True)
        await running

asyncio.run(main(sys.argv[1], pathlib.Path(sys.argv[2]), sys.argv[3] == "True"))
"""


@contextlib.contextmanager
def killed_owner(name, folder, *, fork):
    """Yields the pid of a process that was killed while its container ran a command, and that command's process."""
    argv = [sys.executable, "-c", OWNER, name, str(folder), str(fork)]
    environ, pipe = os.environ | {OWN_ENGINE: os.environ["DOCKER_HOST"]}, subprocess.PIPE  # It uses the same engine.
    with subprocess.Popen(argv, cwd=ROOT, env=environ, stdin=pipe, stdout=pipe, text=True) as owner:
        try:
            assert owner.stdout.readline() == "running\n"
            processes = psutil.process_iter(["cmdline"])
            [command] = [entry for entry in processes if (entry.info["cmdline"] or [])[::3] == ["perl", str(folder)]]
        finally:
            owner.kill()
        owner.wait()
        yield owner.pid, command


async def has_ended(process):
    return not process.is_running()


@pytest.mark.parametrize("runtime", ["podman", "bubblewrap", "docker"], indirect=True)
@pytest.mark.parametrize("fork", [False, True], ids=["stdin closes", "stdin stays open"])
async def test_a_killed_process_leaves_nothing_and_a_live_one_keeps_its_container(runtime, fork, tmp_path):
    async with sandbox_of(runtime, tmp_path / "live") as live:
        await live.sh("touch /tmp/same")
        with killed_owner(runtime.name, tmp_path, fork=fork) as (pid, command):
            if not fork:
                await until(lambda: has_ended(command))

            async def swept():
                await runtime.sweep()
                return not await names_in(runtime, pid)

            await until(swept)
            await until(lambda: has_ended(command))
        assert (await live.sh("test -e /tmp/same")).exit_code == 0
        assert len(await names_in(runtime, os.getpid())) == (1 if getattr(runtime, "cgroup_parents", True) else 0)
