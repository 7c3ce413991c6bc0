"""The process supervisor: restarts after a crash, timely shutdown, and no children left when the parent dies."""

import asyncio
import ctypes
import os
import signal
import sys
from collections.abc import Awaitable, Iterator
from pathlib import Path
from typing import Any

import pytest

from rota.io.backoff import Backoff
from rota.io.process.supervision import supervisor
from rota.io.process.supervision.supervisor import Command, ProcessTree
from rota.io.process.system.prctl import PR_SET_CHILD_SUBREAPER
from tests.integration.programs import WAIT_S, lives, nothing_runs, running, until

CHILD = """
import os
import signal
import subprocess
import sys
import time

name, how = sys.argv[1:]
with open(f"{name}.starts", "a") as file:
    file.write(f"{os.getpid()}\\n")
starts = len(open(f"{name}.starts").readlines())

def end(*_):
    with open(f"{name}.signals", "a") as file:
        file.write("SIGTERM\\n")
    if how == "stubborn":
        return
    if how == "second" and len(open(f"{name}.signals").readlines()) < 2:
        return
    sys.exit(5 if how == "ends with 5" else 0)

signal.signal(signal.SIGTERM, end)
print(f"{name} says {os.environ.get('WORD')}", flush=True)
print(f"{name} complains", file=sys.stderr, flush=True)
if how.startswith("has a child"):
    below = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"], start_new_session=True)
    with open(f"{name}.below", "a") as file:
        file.write(f"{below.pid}\\n")
    if how.endswith("and crashes") and starts < 2:
        os.kill(os.getpid(), signal.SIGKILL)
open(f"{name}.ready", "w").close()
if how.startswith("exits") and starts < 3:
    sys.exit(int(how.split()[1]))
if how == "kills itself" and starts < 3:
    os.kill(os.getpid(), signal.SIGKILL)
while True:
    time.sleep(0.1)  # If a signal arrives just before a sleep, Python runs its handler only afterwards.
"""

PARENT = """
import asyncio
import sys
from rota.io.process.supervision.supervisor import Command, ProcessTree

command = Command("kept", [sys.executable, "child.py", "kept", sys.argv[1]])
asyncio.run(ProcessTree([command], grace_s=30).run())
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The working folder, which holds the test programs. No process may be running in it after the test."""
    (tmp_path / "child.py").write_text(CHILD)
    (tmp_path / "parent.py").write_text(PARENT)
    monkeypatch.chdir(tmp_path)
    # The restart delay is covered by the tests of Backoff.
    monkeypatch.setattr(supervisor, "Backoff", lambda random, **_: Backoff(random, first_s=0.02, cap_s=0.02))
    yield tmp_path
    if sys.platform == "linux":
        # The supervisor made this process a subreaper. Other tests expect init to adopt their orphans.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
    nothing_runs(tmp_path)


def child(name: str, how: str = "waits", **options: Any) -> Command:
    return Command(name, [sys.executable, "child.py", name, how], **options)


def words(folder: Path, file: str) -> list[str]:
    """Returns the words in a file that a child wrote, or none if it does not exist yet."""
    path = folder / file
    return path.read_text().split() if path.exists() else []


async def ready(folder: Path, name: str, *, starts: int = 1) -> None:
    """Waits until a child has been started `starts` times and is running."""

    def is_ready() -> bool:
        return len(words(folder, f"{name}.starts")) >= starts and (folder / f"{name}.ready").exists()

    await asyncio.to_thread(until, is_ready, f"{starts} starts of {name}")


async def exit_status(run: Awaitable[int]) -> int:
    """Waits for a supervisor to finish, and returns its exit status."""
    async with asyncio.timeout(WAIT_S):
        return await run


async def test_children_run_concurrently_and_stop_on_request(folder: Path) -> None:
    tree = ProcessTree([child("one"), child("two")], grace_s=30)
    assert tree.pid("one") is None
    run = asyncio.create_task(tree.run())
    await ready(folder, "one")
    await ready(folder, "two")
    assert [str(tree.pid("one"))] == words(folder, "one.starts")
    tree.stop()
    assert await exit_status(run) == 0
    assert words(folder, "one.signals") == words(folder, "two.signals") == ["SIGTERM"]
    assert tree.pid("one") is None and tree.pid("other") is None


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("how", ["exits 1", "exits 3", "kills itself"])
async def test_a_crashed_child_is_restarted(folder: Path, how: str) -> None:
    tree = ProcessTree([child("crashes", how), child("other")], grace_s=30)
    run = asyncio.create_task(tree.run())
    await ready(folder, "crashes", starts=3)
    await ready(folder, "other")
    pids = words(folder, "crashes.starts")
    assert len(set(pids)) == 3
    assert tree.pid("crashes") == int(pids[-1])
    assert len(words(folder, "other.starts")) == 1, "the other child is not restarted"
    tree.stop()
    assert await exit_status(run) == 0


@pytest.mark.parametrize(("how", "status"), [("exits 0", 0), ("exits 2", 2)])
async def test_a_child_that_exits_with_0_or_2_is_not_restarted(folder: Path, how: str, status: int) -> None:
    tree = ProcessTree([child("down", how)], grace_s=30)
    assert await exit_status(tree.run()) == status
    assert len(words(folder, "down.starts")) == 1


async def test_without_restarts_a_crash_affects_only_that_child(folder: Path) -> None:
    tree = ProcessTree([child("other"), child("crashes", "kills itself")], grace_s=30, restart=False)
    run = asyncio.create_task(tree.run())
    await ready(folder, "other")
    await asyncio.to_thread(until, lambda: tree.pid("crashes") is None and words(folder, "crashes.starts"), "a crash")
    assert not run.done()
    tree.stop()
    assert await exit_status(run) == 128 + signal.SIGKILL
    assert len(words(folder, "crashes.starts")) == 1


async def test_the_first_non_zero_status_is_returned(folder: Path) -> None:
    tree = ProcessTree([child("fine"), child("not", "ends with 5")], grace_s=30)
    run = asyncio.create_task(tree.run())
    await ready(folder, "fine")
    await ready(folder, "not")
    tree.stop()
    assert await exit_status(run) == 5


async def test_a_child_that_does_not_stop_in_time_is_killed(folder: Path) -> None:
    tree = ProcessTree([child("fine"), child("stays", "stubborn")], grace_s=0.3)
    run = asyncio.create_task(tree.run())
    await ready(folder, "fine")
    await ready(folder, "stays")
    pid = tree.pid("stays")
    assert pid is not None
    tree.stop()
    assert await exit_status(run) == 128 + signal.SIGKILL
    assert words(folder, "stays.signals") == ["SIGTERM"], "it got SIGTERM first"
    assert not lives(pid)


async def test_a_second_stop_sends_a_second_signal(folder: Path) -> None:
    tree = ProcessTree([child("waits", "second")], grace_s=60)
    run = asyncio.create_task(tree.run())
    await ready(folder, "waits")
    tree.stop()
    await asyncio.to_thread(until, lambda: words(folder, "waits.signals") == ["SIGTERM"], "the first signal")
    assert not run.done()
    tree.stop()
    assert await exit_status(run) == 0
    assert words(folder, "waits.signals") == ["SIGTERM", "SIGTERM"]


async def test_a_stop_during_startup_exits_with_0(folder: Path) -> None:
    tree = ProcessTree([child("one"), child("two")], grace_s=30)
    run = asyncio.create_task(tree.run())
    await asyncio.sleep(0)
    tree.stop()
    assert await exit_status(run) == 0


async def test_a_stop_during_the_restart_delay_exits_with_0(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    delaying = asyncio.Event()
    monkeypatch.setattr(Backoff, "next_s", lambda _: delaying.set() or 3600)
    tree = ProcessTree([child("crashes", "exits 1")], grace_s=30)
    run = asyncio.create_task(tree.run())
    await ready(folder, "crashes")
    await delaying.wait()
    tree.stop()
    assert await exit_status(run) == 0


async def test_a_missing_program_leaves_no_other_child_running(folder: Path) -> None:
    tree = ProcessTree([child("one"), Command("none", ["/nothing/here"])], grace_s=30)
    with pytest.raises(FileNotFoundError):
        await tree.run()
    assert tree.pid("one") is None


async def test_a_tree_that_is_cancelled_leaves_nothing_running(folder: Path) -> None:
    tree = ProcessTree([child("stays", "stubborn")], grace_s=60)
    run = asyncio.create_task(tree.run())
    await ready(folder, "stays")
    pid = tree.pid("stays")
    run.cancel()
    with pytest.raises(asyncio.CancelledError):
        await run
    assert pid is not None and not lives(pid)


async def test_a_childs_output_is_appended_to_its_log_file(folder: Path) -> None:
    log = folder / "printer.log"
    log.write_text("from before\n")
    tree = ProcessTree([child("printer", environ={"WORD": "hello"}, log=log)], grace_s=30)
    run = asyncio.create_task(tree.run())
    await ready(folder, "printer")
    tree.stop()
    await exit_status(run)
    assert log.read_text().splitlines() == ["from before", "printer says hello", "printer complains"]


async def test_without_a_log_file_a_child_shares_the_parents_output(
    folder: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WORD", "inherited")
    tree = ProcessTree([child("printer")], grace_s=30)
    run = asyncio.create_task(tree.run())
    await ready(folder, "printer")
    tree.stop()
    await exit_status(run)
    out, err = capfd.readouterr()
    assert out == "printer says inherited\n"
    assert "printer complains\n" in err


async def test_a_child_has_its_own_process_group_so_that_ctrl_c_reaches_only_the_parent(folder: Path) -> None:
    tree = ProcessTree([child("apart")], grace_s=30)
    run = asyncio.create_task(tree.run())
    await ready(folder, "apart")
    pid = tree.pid("apart")
    assert pid is not None and os.getpgid(pid) == pid != os.getpgid(0)
    tree.stop()
    await exit_status(run)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lets a process adopt orphans")
async def test_only_the_descendants_of_a_crashed_child_are_killed(folder: Path) -> None:
    own = await asyncio.create_subprocess_exec(sys.executable, "-c", "import time; time.sleep(600)")
    tree = ProcessTree([child("healthy", "has a child"), child("crashes", "has a child and crashes")], grace_s=30)
    run = asyncio.create_task(tree.run())
    await ready(folder, "healthy")
    await ready(folder, "crashes", starts=2)
    (healthy,) = map(int, words(folder, "healthy.below"))
    first, second = map(int, words(folder, "crashes.below"))
    assert not lives(first), "it is killed before the child restarts"
    assert lives(second) and lives(healthy) and own.returncode is None
    tree.stop()
    await exit_status(run)
    assert not lives(second) and not lives(healthy) and own.returncode is None
    own.kill()
    await own.wait()


async def test_the_children_of_another_supervisor_are_not_treated_as_orphans(folder: Path) -> None:
    runs = {}
    for name in ("first", "second"):
        tree = ProcessTree([child(name, "waits")], grace_s=30, restart=False)
        runs[tree] = asyncio.create_task(tree.run())
        await ready(folder, name)
    for tree, run in runs.items():
        tree.stop()
        await exit_status(run)
    assert words(folder, "second.signals") == ["SIGTERM"]


@pytest.mark.skipif(sys.platform != "linux", reason="the parent-death signal is Linux's")
def test_a_parent_that_is_killed_leaves_no_child(folder: Path) -> None:
    with running([sys.executable, "parent.py", "waits"], folder=folder) as parent:
        until((folder / "kept.ready").exists, "the child runs")
        (pid,) = map(int, words(folder, "kept.starts"))
        parent.signal(signal.SIGKILL)
        parent.status()
        until(lambda: not lives(pid), "the child is gone")
    # The kernel may send the signal once for each of the parent's threads.
    assert set(words(folder, "kept.signals")) == {"SIGTERM"}, "it could shut down cleanly"


# Readiness

STARTS = """
import os
import sys
import time

how, option, end = sys.argv[1:]
assert option == "--ready-to"
with open("starts", "a") as file:
    file.write(f"{os.getpid()}\\n")
while how == "hangs once" and len(open("starts").readlines()) < 2 or how == "waits" and not os.path.exists("go"):
    time.sleep(0.01)
os.write(int(end), b"ready")
os.close(int(end))
time.sleep(600)
"""


def starting(how: str, *, ready_s: float) -> Command:
    return Command("starts", [sys.executable, "-S", "-c", STARTS, how], ready_s=ready_s)


@pytest.mark.ci
async def test_a_child_that_hangs_during_startup_is_replaced(folder: Path) -> None:
    tree = ProcessTree([starting("hangs once", ready_s=1.0)], grace_s=30)
    run = asyncio.create_task(tree.run())
    assert not tree._was_ready
    await asyncio.to_thread(until, lambda: tree._was_ready, "the second start")
    pids = [int(word) for word in words(folder, "starts")]
    assert len(pids) >= 2 and not lives(pids[0])
    assert tree.pid("starts") == pids[-1]
    tree.stop()
    assert await exit_status(run) == 0


async def test_a_child_is_ready_once_it_writes_to_its_pipe(folder: Path) -> None:
    tree = ProcessTree([starting("waits", ready_s=WAIT_S)], grace_s=30)
    run = asyncio.create_task(tree.run())
    await asyncio.to_thread(until, lambda: words(folder, "starts"), "the start")
    assert not tree._was_ready
    (folder / "go").touch()
    await asyncio.to_thread(until, lambda: tree._was_ready, "its readiness report")
    tree.stop()
    assert await exit_status(run) == 0
    assert len(words(folder, "starts")) == 1


async def test_a_tree_may_stop_while_a_child_is_not_ready(folder: Path) -> None:
    tree = ProcessTree([starting("waits", ready_s=WAIT_S)], grace_s=30)
    run = asyncio.create_task(tree.run())
    await asyncio.to_thread(until, lambda: words(folder, "starts"), "the start")
    tree.stop()
    assert await exit_status(run) == 0
