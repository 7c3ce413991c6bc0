"""Usable CPUs and memory, read from folder trees that are laid out like /proc/self and /sys/fs/cgroup."""

import os

import psutil
import pytest

from rota.io.host import Resources, usable_resources

MIB = 1 << 20
CPUS = 16
MEMORY = psutil.virtual_memory().total
V2 = "30 23 0:26 {root} {top}/sys rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
V1 = (
    "33 32 0:30 {root} {top}/sys/cpuset rw - cgroup cgroup rw,cpuset\n"
    "34 32 0:31 {root} {top}/sys/cpu,cpuacct rw master:9 - cgroup cgroup rw,cpu,cpuacct\n"
    "36 32 0:33 {root} {top}/sys/memory rw - cgroup cgroup rw,memory\n"
)
V1_UNLIMITED = 9223372036854771712


@pytest.fixture
def usable(tmp_path, monkeypatch):
    """Returns the resources of a process with these groups, mounts and files, on a machine with 16 CPUs."""
    monkeypatch.setattr(os, "process_cpu_count", lambda: CPUS)
    top = tmp_path / "with space"

    def read(groups, mounts, files, *, root="/"):
        mountinfo = mounts.format(root=root, top=str(top).replace(" ", r"\040"))
        for name, text in {"../proc/cgroup": groups, "../proc/mountinfo": mountinfo, **files}.items():
            path = (top / "sys" / name).resolve()
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"{text}\n")
        return usable_resources(own=top / "proc" / "cgroup", cgroups=top / "absent")

    return read


def v1_groups(path):
    return f"4:memory:{path}\n3:cpuset:/other\n2:cpu,cpuacct:{path}\n1:name=systemd:/other\n0::/"


def v1_limits(path, *, quota=-1, memory=V1_UNLIMITED):
    return {
        f"cpu,cpuacct/{path}/cpu.cfs_quota_us": quota,
        f"cpu,cpuacct/{path}/cpu.cfs_period_us": 100_000,
        f"memory/{path}/memory.limit_in_bytes": memory,
    }


@pytest.mark.parametrize(
    ("cpu_max", "cpus"),
    [
        ("100000 100000", 1),
        ("1000 100000", 1),
        ("150000 100000", 2),
        ("200000 50000", 4),
        ("6400000 100000", CPUS),
        ("max 100000", CPUS),
        ("", CPUS),
        ("100000 0", CPUS),
    ],
)
def test_a_cpu_quota_is_rounded_up_and_never_exceeds_the_affinity(usable, cpu_max, cpus):
    assert usable("0::/", V2, {"cpu.max": cpu_max, "memory.max": "max"}) == Resources(cpus, MEMORY)


def test_the_lowest_limit_of_nested_v2_groups_counts(usable):
    files = {
        "pods/cpu.max": "300000 100000",
        "pods/a:b/cpu.max": "max 100000",
        "pods/a:b/app/cpu.max": "800000 100000",
        "pods/memory.max": 90 * MIB,
        "pods/a:b/memory.max": 60 * MIB,
        "pods/a:b/app/memory.max": "max",
        "pods/other/cpu.max": "100000 100000",
        "pods/other/memory.max": MIB,
    }
    assert usable("0::/pods/a:b/app", V2, files) == Resources(3, 60 * MIB)


def test_the_lowest_limit_of_nested_v1_groups_counts(usable):
    files = v1_limits(".") | v1_limits("a", quota=250_000) | v1_limits("a/b", memory=70 * MIB) | v1_limits("a/b/c")
    files |= v1_limits("other", quota=100_000, memory=MIB)
    assert usable(v1_groups("/a/b/c"), V1, files) == Resources(3, 70 * MIB)


def test_v1_groups_without_limits_leave_the_whole_machine(usable):
    assert usable(v1_groups("/a"), V1, v1_limits(".") | v1_limits("a")) == Resources(CPUS, MEMORY)


@pytest.mark.parametrize(("group", "root"), [("/docker/1f", "/docker/1f"), ("/", "/"), ("/", "/docker/1f")])
def test_a_container_that_has_only_its_own_group_mounted_finds_its_limits(usable, group, root):
    files = v1_limits(".", quota=100_000, memory=50 * MIB)
    assert usable(v1_groups(group), V1, files, root=root) == Resources(1, 50 * MIB)


def test_a_group_below_the_root_of_a_mount_is_found(usable):
    files = v1_limits(".", quota=400_000) | v1_limits("app", quota=200_000, memory=40 * MIB)
    assert usable(v1_groups("/docker/1f/app"), V1, files, root="/docker/1f") == Resources(2, 40 * MIB)


def test_a_v1_memory_limit_above_the_mount_counts(usable):
    files = v1_limits(".") | {"memory/memory.stat": f"rss 4096\nhierarchical_memory_limit {30 * MIB}\ntotal_rss 4096"}
    assert usable(v1_groups("/pod/app"), V1, files, root="/pod/app").memory_bytes == 30 * MIB


def test_the_limits_of_a_namespace_do_not_apply_to_a_process_outside_it(usable):
    assert usable("0::/../other", V2, {"cpu.max": "100000 100000", "memory.max": MIB}) == Resources(CPUS, MEMORY)


def test_a_system_without_control_groups_has_the_whole_machine(usable):
    assert usable("", "22 1 8:1 / / rw - ext4 /dev/vda rw", {}) == Resources(CPUS, MEMORY)


@pytest.mark.parametrize(
    ("groups", "files", "memory"),
    [
        ("1:name=systemd:/x\n0::/a/b\n", {"a/memory.max": 100 * MIB, "a/b/memory.max": "max"}, 100 * MIB),
        ("1:name=systemd:/x\n0::/a/b\n", {"a/memory.max": "max", "a/b/memory.max": "max"}, MEMORY),
        (None, {"memory/memory.limit_in_bytes": 50 * MIB}, 50 * MIB),
        (None, {}, MEMORY),
    ],
)
def test_without_mountinfo_the_groups_are_read_from_the_usual_mount_point(tmp_path, groups, files, memory):
    if groups is not None:
        (tmp_path / "cgroup").write_text(groups)
    for name, text in files.items():
        path = tmp_path / "sys" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}\n")
    assert usable_resources(own=tmp_path / "cgroup", cgroups=tmp_path / "sys").memory_bytes == memory
