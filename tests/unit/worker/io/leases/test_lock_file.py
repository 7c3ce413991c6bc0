"""A lock file counts only as proof of a death: never while its worker, or a process of that worker, may be alive."""

import os
import shutil
import subprocess
import tempfile

import pytest

from rota.io.postgres.database import Target
from rota.worker.io.leases.lock_file import LockFile, dead_workers
from rota.worker.io.leases.orphans import MARK

SHOP, BANK = Target("postgresql://db/shop"), Target("postgresql://db/bank")
UNUSED_PID = 2**22 + 1


@pytest.fixture
def lock(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    made = LockFile(SHOP, "first")
    made.create()
    return made


def dead(target=SHOP):
    with dead_workers(target) as found:
        return [record.holder for record in found]


def test_a_living_worker_is_not_reported_even_if_its_file_was_copied(lock):
    shutil.copy(lock.path, f"{lock.path}.lock")
    assert dead() == []
    lock.delete()


def test_a_dead_worker_is_reported_to_its_own_database_until_its_jobs_are_released(lock):
    """Its process ID is in use, as after the restart of a container."""
    os.close(lock.descriptor)
    with pytest.raises(TimeoutError), dead_workers(SHOP):
        raise TimeoutError
    assert [dead(BANK), dead(), dead()] == [[], ["first"], []]


def test_a_dead_worker_is_not_reported_while_its_subprocess_runs(lock):
    lock._record.pid = UNUSED_PID
    lock.record_memory(1, {})
    os.close(lock.descriptor)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["/bin/sh", "-c", "echo; read line"], env={MARK: str(UNUSED_PID)}, **pipes) as orphan:
        orphan.stdout.readline()
        assert dead() == []
    assert dead() == ["first"]


def test_an_old_file_of_another_database_is_deleted_once_it_is_unlocked(lock):
    os.utime(lock.path, (0, 0))
    assert dead(BANK) == [] and os.path.exists(lock.path)
    os.close(lock.descriptor)
    assert dead(BANK) == [] and not os.path.exists(lock.path)


def test_a_worker_needs_no_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    lock = LockFile(SHOP, "first")
    lock.create()
    lock.record_memory(1, {})
    assert (lock.path, dead()) == (None, [])
