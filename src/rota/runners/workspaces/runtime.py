"""The interface of a container runtime, and the layout of the image that it runs.

Podman, Docker and bubblewrap implement it. Sessions use it without knowing which of them runs their commands.
"""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Literal, Protocol

WORKSPACE: Final = "/workspace"
"""Where a session's folder is mounted. It is the working directory of every command."""
TEMPLATES: Final = "/opt/rota/templates"
"""The image has one folder per template here. The `version` in its package.json is the template's version."""
DEFAULT_TEMPLATE: Final = "canvas"
USER_ID: Final = 1001
"""The user and group ID of the image's unprivileged user."""

RuntimeName = Literal["podman", "docker", "bubblewrap"]
ReachedLimit = Literal["pids", "memory"]
OnOutput = Callable[[bytes], object]


class Unusable(Exception):
    """A runtime cannot be used on this machine. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class Image:
    """A runtime image on this machine.

    Attributes:
        digest: `sha256:` and the hexadecimal image ID, which runners report whatever their runtime is.
        root: The unpacked image, which bubblewrap needs. `None` if only Podman or Docker has the image.
        engine_ids: The ID under which each engine has loaded the image. Docker's containerd image store has its own.
    """

    digest: str
    root: Path | None = None
    engine_ids: Mapping[str, str] = field(default_factory=dict, compare=False)

    def id_in(self, engine: str) -> str:
        """Returns the ID by which Podman or Docker knows the image."""
        return self.engine_ids.get(engine, self.digest)


@dataclass(frozen=True, slots=True)
class ContainerLimits:
    """The limits that all processes of one container share."""

    pids: int
    memory_bytes: int
    cpus: float
    low_priority: bool = False

    @property
    def tmp_bytes(self) -> int:
        """The size of /tmp. Its files count as memory, so even a full one must leave room for commands."""
        return self.memory_bytes // 2

    @property
    def shm_bytes(self) -> int:
        """The size of /dev/shm, whose files also count as memory."""
        return self.memory_bytes // 8


@dataclass(frozen=True, slots=True)
class CommandExit:
    """How a command in a container ended.

    Attributes:
        exit_code: The exit status, or 128 plus the number of the signal that killed the command.
        duration_ms: The wall time.
        limit: The limit that the container reached while the command ran, if any.
    """

    exit_code: int
    duration_ms: int
    limit: ReachedLimit | None = None


class Container(Protocol):
    """One session's container. It runs one command at a time."""

    def run(
        self, argv: Sequence[str], *, stdout: OnOutput, stderr: OnOutput, fd3: OnOutput | None = None
    ) -> Coroutine[None, None, CommandExit]:
        """Runs a command without a shell, and passes its output to the callbacks as it arrives.

        Cancel the call to stop the command. However the call ends, every process that the command started is gone by
        then, and the container can run the next command. A container that has died is started again for that, and so
        is one that has reached the memory limit or whose /tmp is filling up. Only the files in `WORKSPACE` are kept.

        Raises:
            OpFailure: The container cannot run commands (`container_unavailable`).
        """
        ...

    def reached_limit(self) -> Coroutine[None, None, ReachedLimit | None]:
        """Returns the limit that the container has reached since the running command started, if any.

        A command that lacks processes or memory often hangs. Call this before cancelling `run`, to learn why.
        """
        ...

    def processes(self) -> Coroutine[None, None, int]:
        """Returns the number of processes that commands have started and that are still running."""
        ...

    def cpu_s(self) -> Coroutine[None, None, float | None]:
        """Returns the CPU time that the container has used, or `None` if it cannot be measured."""
        ...

    def stop(self) -> Coroutine[None, None, None]:
        """Kills all processes and removes the container. Safe to repeat."""
        ...


class Runtime(Protocol):
    """A container runtime that has passed the live probe, together with its image."""

    @property
    def name(self) -> RuntimeName:
        """The value of the capability `container`."""
        ...

    @property
    def mode(self) -> str:
        """The value of the capability `containerMode`: `rootful`, `rootless` or `vm`."""
        ...

    @property
    def image(self) -> Image:
        """The image that all containers start from."""
        ...

    @property
    def owner(self) -> tuple[int, int] | None:
        """The user and group that must own a session's files on this machine, or `None` for this process's own."""
        ...

    def start(self, folder: Path, limits: ContainerLimits) -> Coroutine[None, None, Container]:
        """Starts a container with `folder` mounted at `WORKSPACE`, and gives the folder to `owner`.

        Raises:
            OpFailure: The container cannot be started (`container_unavailable`).
        """
        ...

    def sweep(self) -> Coroutine[None, None, int]:
        """Removes the containers of processes that have died, and returns their number."""
        ...
