"""`Watchdog` when its process cannot be started."""

import os
import resource

import pytest

from rota.io.postgres.database import Target
from rota.model.ids import Holder
from rota.worker.io.leases.lock_file import LockFile
from rota.worker.io.leases.watchdog import Watchdog
from rota.worker.io.leases.watchdog_state import WatchdogState


def open_files() -> set[str]:
    return set(os.listdir("/proc/self/fd" if os.path.exists("/proc/self/fd") else "/dev/fd"))


def test_a_worker_out_of_file_descriptors_runs_without_a_watchdog_and_warns_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    target, holder = Target("postgresql:///"), Holder("here:1:00000001")
    watchdog = Watchdog(WatchdogState(), target=target, holder=holder, lock_file=LockFile(target, holder))
    lowest = os.dup(0)
    os.close(lowest)
    before, (soft, hard) = open_files(), resource.getrlimit(resource.RLIMIT_NOFILE)
    for spare in (0, 2):  # Too few for the pipe, then too few for the process.
        resource.setrlimit(resource.RLIMIT_NOFILE, (lowest + spare, hard))
        try:
            watchdog.start()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        watchdog.announce(1.0)
        assert watchdog.gone and watchdog.pid is None
        assert open_files() == before
    assert len([line for line in caplog.messages if line.startswith("there is no warden")]) == 1
    watchdog.close()
