"""The command line with which bubblewrap starts a container."""

import pytest

from rota.runners.workspaces.bubblewrap import run_arguments
from rota.runners.workspaces.runtime import ContainerLimits


def line(*, entries=(), cgroups=(), low_priority=False):
    limits = ContainerLimits(pids=10, memory_bytes=800, cpus=1, low_priority=low_priority)
    arguments = run_arguments(
        root="/image",
        entries=dict(entries),
        folder="/scratch/1",
        cgroups=dict(cgroups),
        limits=limits,
        program=["sh", "-e"],
    )
    return " ".join(arguments)


def test_the_program_runs_unprivileged_in_namespaces_of_its_own():
    assert line().startswith(
        "--unshare-all --unshare-user --disable-userns --uid 1001 --gid 1001 --cap-drop ALL "
        "--as-pid-1 --die-with-parent --clearenv --hostname workspace --new-session "
    )


def test_only_the_workspace_and_bounded_temporary_folders_stay_writable():
    assert line().endswith(
        " --proc /proc --dev /dev --size 100 --tmpfs /dev/shm --size 400 --tmpfs /tmp --bind /scratch/1 /workspace"
        " --remount-ro /dev --remount-ro / --chdir /workspace -- sh -e"
    )


def test_the_images_folders_are_mounted_and_its_links_are_recreated():
    assert " --symlink /usr/bin /bin --ro-bind /image/usr /usr " in line(entries={"usr": None, "bin": "/usr/bin"})


def test_the_images_mount_points_are_left_out():
    assert line(entries=dict.fromkeys(["proc", "dev", "sys", "tmp", "workspace"])) == line()


@pytest.mark.parametrize(("controller", "place"), [("", "/sys/fs/cgroup"), ("pids", "/sys/fs/cgroup/pids")])
def test_cgroups_are_readable_where_podman_has_them(controller, place):
    assert f" --ro-bind /groups/1 {place} " in line(cgroups={controller: "/groups/1"})


def test_a_low_priority_container_stays_in_the_launchers_session():
    assert line(low_priority=True) == line().replace(" --new-session", "")
