"""Podman and Docker: what their `info` commands report, and the command line that starts a container."""

import json
import math
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal

from rota.runners.workspaces.cgroups import LOW_SHARES
from rota.runners.workspaces.runtime import USER_ID, WORKSPACE, ContainerLimits, Unusable

EngineName = Literal["podman", "docker"]
LABEL: Final = "rota.container"
HOST_NAME: Final = "workspace"
OPEN_FILES_MAX: Final = 65_536
PROCESSES_MAX: Final = 1_048_576


@dataclass(frozen=True, slots=True)
class Host:
    """The facts about this process and machine that shape a command line.

    Attributes:
        user: The user and group ID of this process.
        linux: False where containers run in a virtual machine.
        systemd: Whether systemd is running.
        runc: The path of runc, if it is installed.
        open_files: The hard limit of open files.
        processes: The hard limit of processes.
    """

    user: tuple[int, int]
    linux: bool = True
    systemd: bool = True
    runc: str | None = None
    open_files: int = OPEN_FILES_MAX
    processes: int = PROCESSES_MAX


@dataclass(frozen=True, slots=True)
class Engine:
    """A Podman or Docker installation.

    Attributes:
        name: Which of the two it is.
        version: The version of the engine, which may differ from that of the client.
        mode: `rootful`, `rootless` or `vm`.
        user: The user and group ID of the container's processes.
        owner: See `Runtime.owner`.
        selinux: Whether a mounted folder needs an SELinux label.
        global_options: The options in front of each subcommand.
        run_options: The options of `run` that only this installation needs.
        cpus_max: The highest CPU limit that the engine accepts.
    """

    name: EngineName
    version: str
    mode: str
    user: tuple[int, int]
    owner: tuple[int, int] | None
    selinux: bool
    global_options: tuple[str, ...] = ()
    run_options: tuple[str, ...] = ()
    cpus_max: float = math.inf


def engine_of(name: EngineName, info: str, host: Host) -> Engine:
    """Interprets the output of `info --format '{{json .}}'`. Raises `Unusable`."""
    try:
        facts = json.loads(info)
        return _podman(facts, host) if name == "podman" else _docker(facts, host)
    except ValueError, LookupError, TypeError, AttributeError:
        raise Unusable(f"The output of `{name} info` is not understood.") from None


def is_older(version: str, floor: str) -> bool:
    """Compares the leading numbers of two versions. A version without any is older than all others."""

    def numbers(text: str) -> list[int]:
        found = re.match(r"v?(\d+)(?:\.(\d+))?(?:\.(\d+))?", text)
        return [int(part) for part in found.groups("0")] if found else []

    return numbers(version) < numbers(floor)


def check_version(engine: Engine, floor: str) -> None:
    """Raises `Unusable` if the engine is older than `floor`."""
    if is_older(engine.version, floor):
        own = ".".join(engine.version.split(".")[:2])
        raise Unusable(
            f"Version {engine.version} is older than {floor}. Upgrade it, or accept it with "
            f"ROTA_RUNNER_{engine.name.upper()}_MIN={own} (the setting runner_{engine.name}_min)."
        )


def run_arguments(
    engine: Engine, *, name: str, image: str, folder: str, limits: ContainerLimits, program: Sequence[str]
) -> list[str]:
    """Returns the arguments that run `program` in a new container. Raises `Unusable` if `folder` cannot be mounted."""
    if ":" in folder:
        raise Unusable(f"{engine.name} cannot mount a folder with a colon in its path. Change runner_scratch.")
    user, group = engine.user
    mount_options = "rw,Z" if engine.selinux else "rw"
    arguments = ["run", "--rm", "--interactive", "--sig-proxy=false", "--pull=never"]
    arguments += [f"--name={name}", f"--label={LABEL}=1"]
    arguments += ["--log-driver=none", "--no-healthcheck", "--init=false", f"--hostname={HOST_NAME}"]
    isolation = [
        "--read-only",
        "--cap-drop=ALL",
        "--security-opt=no-new-privileges",
        f"--user={user}:{group}",
        "--network=none",
        "--ipc=private",
    ]
    resources = [
        f"--pids-limit={limits.pids}",
        f"--cpus={min(limits.cpus, engine.cpus_max):.2f}",
        f"--memory={limits.memory_bytes}",
        f"--memory-swap={limits.memory_bytes}",
    ]
    mounts = [
        f"--tmpfs=/tmp:rw,exec,nosuid,nodev,mode=1777,size={limits.tmp_bytes}",
        f"--shm-size={limits.shm_bytes}",
        f"--volume={folder}:{WORKSPACE}:{mount_options}",
        f"--workdir={WORKSPACE}",
    ]
    arguments += [*isolation, *resources, *mounts]
    if limits.low_priority:
        arguments.append(f"--cpu-shares={LOW_SHARES}")
    return [*arguments, *engine.run_options, f"--entrypoint={program[0]}", image, *program[1:]]


def remove_arguments(engine: Engine, names: Sequence[str]) -> list[str]:
    """Returns the arguments that kill and remove containers."""
    return ["rm", "--force", "--volumes", *(("--time=0", "--ignore") if engine.name == "podman" else ()), *names]


def list_arguments() -> list[str]:
    """Returns the arguments that print the names of Rota's containers."""
    return ["ps", "--all", f"--filter=label={LABEL}", "--format={{.Names}}"]


def _podman(facts: Any, host: Host) -> Engine:
    server = facts["host"]
    rootless, local = server["security"]["rootless"], host.linux and not server.get("serviceIsRemote")
    # Podman would otherwise pass on the host's proxy variables, hosts file and notification socket.
    options = ["--http-proxy=false", "--no-hosts", "--pid=private", "--read-only-tmpfs=false", "--image-volume=ignore"]
    options.append("--detach-keys=")  # Podman looks for them in stdin even without a terminal.
    options.append("--security-opt=mask=/run/secrets")  # On Fedora and RHEL, it gets the host's subscription keys.
    global_options = []
    if local:
        # Podman's default limits are above the hard limits of a process that may not raise them.
        files, processes = min(host.open_files, OPEN_FILES_MAX), min(host.processes, PROCESSES_MAX)
        options += ["--sdnotify=ignore", f"--ulimit=nofile={files}:{files}", f"--ulimit=nproc={processes}:{processes}"]
        if not host.systemd:
            global_options += ["--cgroup-manager=cgroupfs", "--events-backend=file"]
        # crun refuses a machine that has both cgroup versions mounted.
        if server["cgroupVersion"] == "v1" and server["ociRuntime"]["name"] == "crun" and host.runc:
            global_options.append(f"--runtime={host.runc}")
    if server["cgroupVersion"] == "v2":
        options.append("--cgroupns=private")
    user, owner = _users(host)
    if rootless:
        user, owner = (USER_ID, USER_ID), None
        options.append(f"--userns=keep-id:uid={USER_ID},gid={USER_ID}")
    if not host.linux:
        mode = "vm"
    elif rootless:
        mode = "rootless"
    else:
        mode = "rootful"
    # The shared folders of a virtual machine cannot be relabelled, and already have a label that containers may use.
    selinux = bool(server["security"].get("selinuxEnabled")) and host.linux
    version = str(facts["version"]["Version"])
    return Engine("podman", version, mode, user, owner, selinux, tuple(global_options), tuple(options))


def _docker(facts: Any, host: Host) -> Engine:
    # Either `docker` runs Podman's client, or Docker's client is connected to Podman's socket.
    if "host" in facts or facts.get("DockerRootDir", "").endswith("/containers/storage"):
        raise Unusable("The docker command is Podman on this machine. Set ROTA_RUNNER_CONTAINER=podman.")
    if not facts.get("ServerVersion"):
        reason = " ".join(facts.get("ServerErrors") or ["Start it."])
        raise Unusable(f"The client is installed, but no engine answers. {reason}")
    security = {option.split(",")[0].removeprefix("name=") for option in facts.get("SecurityOptions") or ()}
    if security & {"rootless", "userns"}:
        raise Unusable(
            "With a rootless engine or userns-remap, a container's non-root user cannot share files with the runner. "
            "Use Podman or bubblewrap."
        )
    vm = not host.linux or "Docker Desktop" in facts.get("OperatingSystem", "")
    # Docker covers the image's hosts file and resolv.conf, and copies each resolver setting that is not given from the
    # host. These values are the resolver's defaults.
    options: tuple[str, ...] = (
        f"--add-host={HOST_NAME}:127.0.0.1",
        "--dns=127.0.0.1",
        "--dns-search=.",
        "--dns-option=ndots:1",
    )
    if facts.get("CgroupVersion") == "2":
        options += ("--cgroupns=private",)
    user, owner = _users(host)
    version = str(facts["ServerVersion"])
    # Docker refuses a limit above its number of CPUs, and its virtual machine may have fewer than this machine.
    cpus = float(facts.get("NCPU") or math.inf)
    return Engine("docker", version, "vm" if vm else "rootful", user, owner, "selinux" in security, (), options, cpus)


def _users(host: Host) -> tuple[tuple[int, int], tuple[int, int] | None]:
    """Returns `Engine.user` and `Engine.owner` for a rootful engine. Only root can give its files to another user."""
    return ((USER_ID, USER_ID), (USER_ID, USER_ID)) if host.user[0] == 0 else (host.user, None)
