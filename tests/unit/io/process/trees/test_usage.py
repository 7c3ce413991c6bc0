"""Measuring the memory of a process tree."""

import os
import subprocess
import sys

import psutil

from rota.io.process.trees.usage import proportional_memory_bytes, sample_usage

MIB = 1 << 20


def descendants_memory_bytes(pid: int) -> int:
    return sample_usage([pid])[pid].memory_bytes


def test_the_memory_of_descendants_is_counted_without_the_root() -> None:
    before = descendants_memory_bytes(os.getpid())
    # A program whose child allocates 64 MiB and then prints a line.
    child = "import sys; held = bytearray(b'x') * (64 << 20); print('held', flush=True); sys.stdin.read()"
    program = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {child!r}])"
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as started:
        assert started.stdout is not None and started.stdout.readline() == b"held\n"
        with_parent, child_only = descendants_memory_bytes(os.getpid()) - before, descendants_memory_bytes(started.pid)
        started.communicate()
    assert with_parent > child_only > 64 * MIB
    assert descendants_memory_bytes(started.pid) == 0


def test_processes_that_hide_their_pages_count_as_much_as_the_largest(monkeypatch) -> None:
    def deny(process):
        raise psutil.AccessDenied(process.pid)

    monkeypatch.setattr(psutil.Process, "memory_full_info", deny)
    monkeypatch.setattr(sys, "platform", "linux")
    assert round(proportional_memory_bytes([os.getpid()] * 3) / psutil.Process().memory_info().rss) == 1
