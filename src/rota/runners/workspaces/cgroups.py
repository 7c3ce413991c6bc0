"""The files of cgroup v1 and v2 that set a container's limits and count its usage.

Paths are relative to /sys/fs/cgroup as a container sees it: its own group in v2, and one folder per controller in v1.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from rota.runners.workspaces.runtime import ContainerLimits, ReachedLimit

V1_CONTROLLERS: Final = ("pids", "memory", "cpu", "cpuacct")
V2_CONTROLLERS: Final = ("pids", "memory", "cpu")
V2: Final = ""
"""Stands for cgroup v2 where the name of a v1 controller is expected."""
PERIOD_US: Final = 100_000
LOW_SHARES: Final = 102
LOW_WEIGHT: Final = 10
"""A tenth of the default CPU share, in cgroup v1 and v2."""
COUNTER_FILES: Final = (
    "pids.events",
    "memory.events",
    "cpu.stat",
    "pids/pids.events",
    "memory/memory.oom_control",
    "cpuacct/cpuacct.usage",
)
CPU_QUOTA_FILES: Final = ("cpu.max", "cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us")
SWAP_FILES: Final = frozenset({"memory.swap.max", "memory.memsw.limit_in_bytes", "memory.swappiness"})
"""A kernel without swap accounting lacks these."""


@dataclass(frozen=True, slots=True)
class Counters:
    """What a container has used since it started.

    Attributes:
        refused_forks: How often the pid limit prevented a new process or thread.
        oom_kills: How many processes were killed at the memory limit.
        cpu_s: The CPU time, if it is known.
    """

    refused_forks: int = 0
    oom_kills: int = 0
    cpu_s: float | None = None

    def reached_since(self, earlier: Counters) -> ReachedLimit | None:
        """Returns the limit that was reached between two readings. Memory comes first, because it kills."""
        if self.oom_kills > earlier.oom_kills:
            return "memory"
        return "pids" if self.refused_forks > earlier.refused_forks else None


def counters_of(files: Mapping[str, str]) -> Counters:
    """Parses the `COUNTER_FILES` that exist."""

    def number(key: str, *names: str) -> int | None:
        found = re.search(rf"^{key}(\d{{1,20}})$", "\n".join(files.get(name, "") for name in names), re.MULTILINE)
        return int(found[1]) if found else None

    cpu_us, cpu_ns = number("usage_usec ", "cpu.stat"), number("", "cpuacct/cpuacct.usage")
    cpu_s = None
    if cpu_us is not None:
        cpu_s = cpu_us / 1e6
    elif cpu_ns is not None:
        cpu_s = cpu_ns / 1e9
    return Counters(
        refused_forks=number("max ", "pids.events", "pids/pids.events") or 0,
        oom_kills=number("oom_kill ", "memory.events", "memory/memory.oom_control") or 0,
        cpu_s=cpu_s,
    )


def cpu_quota(text: str) -> float | None:
    """Returns the number of CPUs that the joined `CPU_QUOTA_FILES` allow, or `None` if they set no limit."""
    found = re.fullmatch(r"\s*([1-9]\d*)\s+([1-9]\d*)\s*", text)
    return int(found[1]) / int(found[2]) if found else None


def limit_files(controller: str, limits: ContainerLimits) -> dict[str, int | str]:
    """Returns the files that set the limits in a group of one controller, in the order in which to write them."""
    quota_us, memory = round(limits.cpus * PERIOD_US), limits.memory_bytes
    files: dict[str, dict[str, int | str]] = {
        V2: {"pids.max": limits.pids, "memory.max": memory, "memory.swap.max": 0, "cpu.max": f"{quota_us} {PERIOD_US}"},
        "pids": {"pids.max": limits.pids},
        "memory": {"memory.limit_in_bytes": memory, "memory.memsw.limit_in_bytes": memory, "memory.swappiness": 0},
        "cpu": {"cpu.cfs_period_us": PERIOD_US, "cpu.cfs_quota_us": quota_us},
    }
    if limits.low_priority:
        files["cpu"]["cpu.shares"], files[V2]["cpu.weight"] = LOW_SHARES, LOW_WEIGHT
    return files.get(controller, {})
