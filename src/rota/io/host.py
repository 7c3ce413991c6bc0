"""The CPUs and the memory that this process may use.

In a container these are less than the machine has, and a process that exceeds the memory limit is killed without
warning. A limit can be set on the process's own control group or on any group above it, in cgroup v1 or v2. The lowest
one applies.
"""

import contextlib
import math
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

lazy import psutil

PROC: Final = Path("/proc/self")
CGROUPS: Final = Path("/sys/fs/cgroup")
_VERSION_2: Final = ""
"""The controller list of cgroup v2 in /proc/self/cgroup."""


@dataclass(frozen=True, slots=True)
class Resources:
    """The resources available to a process and its children.

    Attributes:
        cpus: 1 or more. A fractional quota is rounded up, so that all of it can be used.
        memory_bytes: Resident memory, without swap.
    """

    cpus: int
    memory_bytes: int


def usable_resources(*, own: Path = PROC / "cgroup", cgroups: Path = CGROUPS) -> Resources:
    """Returns the machine's CPUs and memory, reduced by the CPU affinity and by the limits of control groups.

    Args:
        own: The file that lists the control groups of this process. `mountinfo` is read from the same folder.
        cgroups: Where control groups are assumed to be mounted if there is no `mountinfo`.
    """
    # The affinity includes the cpuset controller.
    cpus = [os.process_cpu_count() or 1]
    memory = [_machine_memory_bytes()]
    for folder in cgroup_folders(_VERSION_2, own, cgroups):
        cpus += _quota(_read(folder / "cpu.max"))
        memory += _limit(_read(folder / "memory.max"))
    for folder in cgroup_folders("cpu", own, cgroups):
        cpus += _quota(f"{_read(folder / 'cpu.cfs_quota_us')} {_read(folder / 'cpu.cfs_period_us')}")
    for folder in cgroup_folders("memory", own, cgroups):
        memory += _limit(_read(folder / "memory.limit_in_bytes"))
        # This includes the groups above the mount, which a container cannot see.
        for inherited in re.findall(r"^hierarchical_memory_limit (\d+)$", _read(folder / "memory.stat"), re.MULTILINE):
            memory += _limit(inherited)
    return Resources(min(cpus), min(memory))


def cpu_count() -> int:
    """Returns the number of CPUs that this process may use, which is at least 1."""
    return usable_resources().cpus


def memory_bytes() -> int:
    """Returns the resident memory that this process and its children may use together."""
    return usable_resources().memory_bytes


def _machine_memory_bytes() -> int:
    try:
        return int(psutil.virtual_memory().total)
    except OSError:  # /proc is not mounted.
        return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def _quota(text: str) -> list[int]:
    """Converts "QUOTA PERIOD" to a number of CPUs. The list is empty if there is no quota ("max" or -1)."""
    found = re.fullmatch(r"([1-9]\d*)\s+([1-9]\d*)", text)
    return [] if found is None else [math.ceil(int(found[1]) / int(found[2]))]


def _limit(text: str) -> list[int]:
    """Parses a memory limit in bytes. The list is empty if there is no limit ("max")."""
    return [int(text)] if re.fullmatch(r"[1-9]\d*", text) else []


def cgroup_folders(controller: str, own: Path, cgroups: Path) -> Iterator[Path]:
    """Yields the folders of this process's control group and of the visible groups above it."""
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
    """Yields the root group and the mount point of each mount of a controller. See proc_pid_mountinfo(5)."""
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
    """Returns the text of a file, or "" if it cannot be read, as on a system without control groups."""
    with contextlib.suppress(OSError):
        return os.fsdecode(path.read_bytes()).strip()
    return ""
