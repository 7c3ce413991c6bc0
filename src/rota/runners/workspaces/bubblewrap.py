"""The command line with which bubblewrap starts a container on an unpacked image."""

from collections.abc import Mapping, Sequence
from typing import Final

from rota.runners.media.sandbox import HARDWARE_FOLDERS
from rota.runners.workspaces.runtime import USER_ID, WORKSPACE, ContainerLimits

VERSION_MIN: Final = "0.8"
"""The first version with `--disable-userns`."""
_REPLACED: Final = frozenset({"proc", "dev", "sys", "tmp", WORKSPACE.lstrip("/")})


def run_arguments(
    *,
    root: str,
    entries: Mapping[str, str | None],
    folder: str,
    cgroups: Mapping[str, str],
    limits: ContainerLimits,
    program: Sequence[str],
) -> list[str]:
    """Returns the arguments that run `program` as process 1 of a new container.

    Args:
        root: The unpacked image.
        entries: The names in `root`, each with its target if it is a symlink. They are mounted one by one, so that the
            image needs no mount points.
        folder: The session's folder.
        cgroups: The folder of each of the container's cgroups, by controller. They appear where Podman has them.
        limits: The container's limits.
        program: The command.
    """
    arguments = ["--unshare-all", "--unshare-user", "--disable-userns"]
    arguments += ["--uid", str(USER_ID), "--gid", str(USER_ID), "--cap-drop", "ALL"]
    arguments += ["--as-pid-1", "--die-with-parent", "--clearenv", "--hostname", "workspace"]
    if not limits.low_priority:  # Otherwise it stays in the launcher's session, which has no terminal either.
        arguments.append("--new-session")
    for name, target in sorted(entries.items()):
        if name not in _REPLACED:
            arguments += ["--ro-bind", f"{root}/{name}"] if target is None else ["--symlink", target]
            arguments.append(f"/{name}")
    for path in HARDWARE_FOLDERS:
        arguments += ["--ro-bind-try", path, path]
    for controller, group in cgroups.items():
        arguments += ["--ro-bind", group, f"/sys/fs/cgroup/{controller}".rstrip("/")]
    arguments += ["--proc", "/proc", "--dev", "/dev"]
    arguments += ["--size", str(limits.shm_bytes), "--tmpfs", "/dev/shm"]  # noqa: S108 - inside the container
    arguments += ["--size", str(limits.tmp_bytes), "--tmpfs", "/tmp"]  # noqa: S108
    arguments += ["--bind", folder, WORKSPACE]
    arguments += ["--remount-ro", "/dev", "--remount-ro", "/"]
    return [*arguments, "--chdir", WORKSPACE, "--", *program]
