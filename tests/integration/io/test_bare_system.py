"""On a system without prctl, /proc, sandboxes and memory limits, Rota's processes work and log what they lack."""

import json
import os
import signal
import sys
from pathlib import Path

import pytest

from rota.runners.media.io.tools import find_tools
from tests.integration import bare_system
from tests.integration.programs import ROTA, lives, run, running, until
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

BARE = (sys.executable, "-P", bare_system.__file__)


@pytest.fixture
def folder(tmp_path):
    tried = run([*BARE, sys.executable, "-c", ""], folder=tmp_path)
    if tried.status != 0:
        unavailable("sandbox", f"features cannot be removed from a process on this machine: {tried.err}")
    (tmp_path / "work").mkdir()
    return tmp_path / "work"


MEDIA = """
import asyncio, json, sys
from pathlib import Path
from rota import Media
from rota.runners.agent.io.capabilities import probe
from rota.runners.media.io.inspection import find_mismatch
from rota.runners.media.io.run import ToolRunner
from rota.settings import Settings

async def main():
    host = probe(Settings())
    tools, errors = ToolRunner(host.tools, host.isolation), []
    # In real time, so that it runs long enough for its usage to be sampled.
    made = await tools.run(
        "ffmpeg", "-v error -re -f lavfi -i sine=d=1.5 out.aac".split(), folder=Path.cwd(), timeout_s=60,
        bytes_left=lambda: 1 << 20, stdout=errors.append, stderr=errors.append,
    )
    checks = [await find_mismatch(tools, Path("out.aac").absolute(), Media(duration_s=s)) for s in (1.5, 9)]
    await tools.close()
    print(json.dumps([made.exit_code, checks, host.capabilities.isolation, host.isolation.missing()]))

asyncio.run(main())
"""


def test_media_is_made_and_verified(folder):
    if "error while loading shared libraries" in run([*BARE, find_tools().ffmpeg, "-version"], folder=folder).err:
        unavailable("sandbox", "this ffmpeg needs /proc to find its libraries")
    done = run([*BARE, sys.executable, "-c", MEDIA], folder=folder)
    assert done.status == 0, done.err
    exit_code, (right, wrong), layers, missing = json.loads(done.out)
    assert (exit_code, right, layers) == (0, None, [])
    assert wrong.startswith("it lasts 1.5")
    assert missing == [
        "file isolation",
        "network isolation",
        "system call filter",
        "no_new_privs",
        "address-space limit",
    ]
    assert "system call filter" in done.out + done.err and "prctl" in done.err


SERVICES = """
[server]
listen = "127.0.0.1:0"

[services.leaves]
command = ["/bin/sh", "-c", "sleep 600 >/dev/null 2>&1 & echo $!"]
memory_max = "1 GiB"

[services.hangs]
command = ["/bin/sh", "-c", "sleep 600 & echo $! > %s; wait"]
timeout_s = 2
"""


@pytest.mark.soak
def test_an_exec_server_runs_commands_and_kills_their_process_groups(folder):
    (folder / "exec.toml").write_text(SERVICES % (folder / "pid"))
    command = [*BARE, *ROTA, "execserver", "--config", "exec.toml", "--address-file", "address"]
    with running(command, folder=folder) as server:
        server.says("exec server at")
        address = until(lambda: (folder / "address").exists() and (folder / "address").read_text().strip(), "address")
        environ = {"ROTA_EXEC_ADDRESSES": address}
        left = run([*ROTA, "exec", "leaves"], folder=folder, environ=environ)
        assert left.status == 0, left.err
        assert run([*ROTA, "exec", "hangs"], folder=folder, environ=environ).status != 0
        pids = [int(left.out), int((folder / "pid").read_text())]
        until(lambda: not any(map(lives, pids)), "the commands' children are killed")
        log = server.says("this system lacks a feature")
        assert "prctl" in log and "/proc" not in log


def test_memory_max_limits_the_processes_of_a_command_together(folder):
    program = "import os, time; os.fork(); held = b'x' * (60 << 20); time.sleep(30)"
    service = f'command = {json.dumps([sys.executable, "-S", "-c", program])}\nmemory_max = "100 MiB"'
    (folder / "exec.toml").write_text(f'[server]\nlisten = "127.0.0.1:0"\n[services.grows]\n{service}')
    with running([*BARE, *ROTA, "execserver", "--config", "exec.toml", "--address-file", "address"], folder=folder):
        address = until(lambda: (folder / "address").exists() and (folder / "address").read_text().strip(), "address")
        done = run([*ROTA, "exec", "grows"], folder=folder, environ={"ROTA_EXEC_ADDRESSES": address})
    assert done.status != 0 and "the service allows 104,857,600" in done.err


APP = """
import os, pathlib, subprocess, rota

app = rota.App()

@app.job("crash", isolation="process", max_tries=1)
def crash(ctx, payload):
    pathlib.Path("pid").write_text(str(subprocess.Popen(["sleep", "600"]).pid))
    os._exit(3)

@app.job("add", isolation="process")
def add(ctx, payload):
    pathlib.Path("sum").write_text(str(sum(payload)))
"""


@pytest.mark.soak
def test_a_worker_runs_jobs_and_kills_what_a_crashed_one_leaves(folder, migrated_dsn):
    (folder / "tasks.py").write_text(APP)
    environ = {"ROTA_DSN": migrated_dsn}
    enqueue = "from tasks import app; app.sync.enqueue('crash', {}); app.sync.enqueue('add', [1, 2])"
    enqueued = run([*BARE, sys.executable, "-c", enqueue], folder=folder, environ=environ)
    assert enqueued.status == 0, enqueued.err
    with running([*BARE, *ROTA, "worker", "tasks:app"], folder=folder, environ=environ) as worker:
        log = worker.says("job failed")
        assert "this system lacks a feature" in log and "exit status 3" in log
        until(lambda: Path(folder, "sum").exists() and Path(folder, "sum").read_text() == "3", "the other job runs")
        until(lambda: not lives(int((folder / "pid").read_text())), "the crashed job's child is killed")
        os.kill(worker.pid, signal.SIGKILL)
        until(lambda: "worker stopped" in worker.err, "the worker follows its supervisor")


CRASH = """
import os, pathlib, subprocess, rota

app = rota.App()

@app.job(lease_s=3600)
def crash(ctx):
    if not (path := pathlib.Path("pids")).exists():
        started = [subprocess.Popen(["sleep", "600"], **how) for how in ({"env": {}}, {"start_new_session": True})]
        path.write_text(" ".join(str(one.pid) for one in started))
        os.kill(os.getpid(), 9)
"""


@pytest.mark.matrix
@pytest.mark.parametrize("mode", ["--processes=1", "--alone"])
def test_the_job_and_the_subprocesses_of_a_crashed_worker_are_cleaned_up(folder, migrated_dsn, psql, mode):
    (folder / "tasks.py").write_text(CRASH)
    psql(migrated_dsn, "SELECT rota.enqueue('crash', '{}')")
    with running(
        [*BARE, *ROTA, "worker", mode, "tasks:app"], folder=folder, environ={"ROTA_DSN": migrated_dsn}
    ) as worker:
        until(lambda: "the jobs of a dead worker were released" in worker.err, "the job is released")
        assert not any(lives(int(pid)) for pid in (folder / "pids").read_text().split())
