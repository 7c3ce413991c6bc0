"""The CPUs and the memory that this process may use, which in a container are less than the machine has.

A limit can be set on the process's own control group or on any group above it, in cgroup v1 or v2. The lowest counts.

How many CPUs this process may use.

How much memory this process may use, and how much a tree of processes takes.

What the machine has is not what a container may use, and who goes beyond that is killed without a word. What is mapped
is not what is taken: an allocator reserves far more than it touches. So what is counted here is resident.
"""

import contextlib
import math
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

import psutil

PROC: Final = Path("/proc/self")
CGROUPS: Final = Path("/sys/fs/cgroup")
_VERSION_2: Final = ""
"""The controller list of cgroup v2 in /proc/self/cgroup."""


@dataclass(frozen=True, slots=True)
class Resources:
    """What a process and its children may use.

    Attributes:
        cpus: 1 or more. A fractional quota is rounded up, so that all of it can be used.
        memory_bytes: resident memory, without swap.
    """

    cpus: int
    memory_bytes: int


def usable_resources(*, own: Path = PROC / "cgroup", cgroups: Path = CGROUPS) -> Resources:
    """Returns the machine's CPUs and memory, reduced by the CPU affinity and by the limits of control groups.

    Args:
        own: the file that names the control groups of this process; `mountinfo` is read from the same folder.
        cgroups: where control groups are assumed to be mounted if there is no `mountinfo`.
    """
    # The affinity includes the cpuset controller.
    cpus = [len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1]
    memory = [psutil.virtual_memory().total]
    for folder in _folders(_VERSION_2, own, cgroups):
        cpus += _quota(_read(folder / "cpu.max"))
        memory += _limit(_read(folder / "memory.max"))
    for folder in _folders("cpu", own, cgroups):
        cpus += _quota(f"{_read(folder / 'cpu.cfs_quota_us')} {_read(folder / 'cpu.cfs_period_us')}")
    for folder in _folders("memory", own, cgroups):
        memory += _limit(_read(folder / "memory.limit_in_bytes"))
        # This includes the groups above the mount, which a container cannot see.
        for inherited in re.findall(r"^hierarchical_memory_limit (\d+)$", _read(folder / "memory.stat"), re.MULTILINE):
            memory += _limit(inherited)
    return Resources(min(cpus), min(memory))


def _quota(text: str) -> list[int]:
    """The CPUs of "QUOTA PERIOD"; empty for a quota of "max" or -1."""
    found = re.fullmatch(r"([1-9]\d*)\s+([1-9]\d*)", text)
    return [] if found is None else [math.ceil(int(found[1]) / int(found[2]))]


def _limit(text: str) -> list[int]:
    """The bytes of a memory limit; empty for "max"."""
    return [int(text)] if re.fullmatch(r"[1-9]\d*", text) else []


def _folders(controller: str, own: Path, cgroups: Path) -> Iterator[Path]:
    """The folders of this process's control group and of the visible groups above it."""
    group = PurePosixPath("/")
    for line in _read(own).splitlines():
        controllers, _, path = line.partition(":")[2].partition(":")
        if controller in controllers.split(","):
            group = PurePosixPath(path)
    mounts = list(_mounts(controller, own.with_name("mountinfo"))) or [(PurePosixPath("/"), cgroups / controller)]
    # A container without a cgroup namespace sees the host's path of its group, and has only that group mounted.
    inside = [(group.relative_to(root), point) for root, point in mounts if group.is_relative_to(root)]
    for below, point in inside or [(PurePosixPath(), point) for _, point in mounts]:
        # With "..", the process is outside the mounted groups, and their limits do not apply to it.
        if ".." not in below.parts:
            yield from (point / folder for folder in (below, *below.parents))


def _mounts(controller: str, mountinfo: Path) -> Iterator[tuple[PurePosixPath, Path]]:
    """For each mount of a controller: the group at its root, and the mount point. See proc_pid_mountinfo(5)."""
    for line in _read(mountinfo).splitlines():
        mount, _, filesystem = line.partition(" - ")
        match mount.split(" "), filesystem.split(" "):
            case [_, _, _, root, point, *_], ["cgroup2", *_] if controller == _VERSION_2:
                yield PurePosixPath(_unescaped(root)), Path(_unescaped(point))
            case [_, _, _, root, point, *_], ["cgroup", _, options] if controller in options.split(","):
                yield PurePosixPath(_unescaped(root)), Path(_unescaped(point))
            case _:
                pass


def _unescaped(path: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), path)


def _read(path: Path) -> str:
    """The text of a file; empty if it is missing or unreadable, as on a system without control groups."""
    with contextlib.suppress(OSError):
        return os.fsdecode(path.read_bytes()).strip()
    return ""


def cpu_count() -> int:
    """Returns the CPUs that the affinity and the control groups of this process allow, 1 or more."""
    return usable_resources().cpus


def memory_bytes(*, cgroups: Path = CGROUPS, own: Path = PROC / "cgroup") -> int:
    """What this process and those that it starts may use: the machine's memory, or the least that a control group above
    it allows.

    Args:
        cgroups, own: see `usable_resources`.
    """
    return usable_resources(own=own, cgroups=cgroups).memory_bytes


def taken_bytes(pid: int) -> int:
    """The resident memory of what a process has started, directly or not, without its own."""
    taken = 0
    with contextlib.suppress(psutil.Error):
        for process in psutil.Process(pid).children(recursive=True):
            with contextlib.suppress(psutil.Error):
                taken += process.memory_info().rss
    return taken
