"""A job in a child process fails neither because it computes, nor because the jobs beside it do."""

import signal

import psutil
import pytest

from tests.integration.programs import lives, until

pytestmark = pytest.mark.ci

COMPUTE = """
    import subprocess, sys, threading
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    SPIN = "import time\\nend = time.thread_time() + %r\\nwhile time.thread_time() < end: pass"

    @app.task(timeout_s=1.2, max_tries=1)
    def compute(where, seconds):
        if where == "subprocess":
            subprocess.run([sys.executable, "-S", "-c", SPIN % seconds], check=True)
        elif where == "thread":
            thread = threading.Thread(target=exec, args=(SPIN % seconds, {}))
            thread.start()
            thread.join()
        else:
            exec(SPIN % seconds)
"""
HOLD_GIL = """
    import ctypes

    @app.task(timeout_s=3600, max_tries=1)
    def hold(seconds):
        pathlib.Path(f"{os.getpid()}.pid").touch()
        seconds_left = ctypes.PyDLL(None).sleep(seconds)
        pathlib.Path("released").touch()
        while pathlib.Path("stay").exists():
            time.sleep(0.05)
        return seconds_left
"""
SHORT_LEASE = {"ROTA_LEASE_S": "3", "ROTA_HEARTBEAT_S": "0.3"}


@pytest.mark.soak
def test_waiting_for_a_cpu_does_not_count_against_a_timeout_but_computing_does(site):
    site.write(COMPUTE)
    site.run("""
        for where in ["main", "thread", "subprocess"] * 3:
            compute.enqueue(where, 0.3)
        compute.enqueue("main", 1000)
    """)
    site.worker()
    assert [state for state, _ in site.outcomes()] == ["done"] * 9 + ["failed"]


@pytest.mark.soak
def test_a_child_may_hold_the_gil_for_longer_than_its_lease(site):
    site.write(HOLD_GIL)
    site.run("hold.enqueue(5)")
    site.worker(**SHORT_LEASE)
    assert site.outcomes() == [("done", 0)]


@pytest.mark.parametrize("held_s", [0, 4])
def test_a_child_is_killed_at_its_deadline_while_all_processes_are_suspended(site, held_s):
    site.write(HOLD_GIL)
    (site.folder / "stay").touch()
    site.run(f"hold.enqueue({held_s})")
    worker = psutil.Process(site.worker(**SHORT_LEASE).pid)
    until((site.folder / "released").exists, "the job releases the GIL")
    ((now,),) = site.sql("SELECT now()")
    site.wait_until(f"heartbeat_at > '{now}'::timestamptz + '0.5 s' FROM rota.jobs")
    for process in [worker, *worker.children(recursive=True)]:
        process.send_signal(signal.SIGSTOP)
    (child,) = site.folder.glob("*.pid")
    until(lambda: not lives(int(child.stem)), "the child is killed")
