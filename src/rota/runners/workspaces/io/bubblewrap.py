"""The `Runtime` for bubblewrap."""

import asyncio
import contextlib
import json
import math
import os
import random
import signal
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from rota.io.process.subreapers import low_priority
from rota.io.process.trees.tree import children_of
from rota.runners.workspaces import bubblewrap
from rota.runners.workspaces.io import bubblewrap_launcher, cgroups
from rota.runners.workspaces.io.container import SupervisedContainer
from rota.runners.workspaces.io.ownership import new_name
from rota.runners.workspaces.io.programs import find_program, run_program
from rota.runners.workspaces.io.supervisor import PROGRAM
from rota.runners.workspaces.oci import is_older
from rota.runners.workspaces.runtime import USER_ID, Container, ContainerLimits, Image, RuntimeName, Unusable

_STAGED_ROOT: Final = f"{bubblewrap_launcher.STAGE}/image"
_STAGED_FOLDER: Final = f"{bubblewrap_launcher.STAGE}/session"


@dataclass(frozen=True, slots=True)
class BubblewrapRuntime:
    """Implements `Runtime` with bubblewrap.

    Attributes:
        program: The path of bwrap.
        image: An image with a `root`.
        cgroup_parents: Where to create the cgroups of containers. Without any, the limits are enforced by an rlimit,
            the CPU affinity and a `Monitor`.
    """

    program: str
    image: Image
    cgroup_parents: Mapping[str, Path]
    name: RuntimeName = "bubblewrap"

    @classmethod
    async def find(cls, image: Image) -> Self:
        """Returns the installed bubblewrap. Raises `Unusable`."""
        if (program := find_program("bwrap")) is None:
            raise Unusable("It is not installed. On Linux, install the package bubblewrap.")
        if image.root is None:
            raise Unusable("The image is not unpacked on this machine. Run `rota runner build-image`.")
        output = await run_program([program, "--version"])
        if output.error is not None:
            raise Unusable(f"`bwrap --version` fails: {output.error}.")
        if is_older(version := output.stdout.strip().rpartition(" ")[2], bubblewrap.VERSION_MIN):
            raise Unusable(f"Version {version} is older than {bubblewrap.VERSION_MIN}. Upgrade it.")
        return cls(program, image, cgroups.find_parents())

    @property
    def mode(self) -> str:
        """See `Runtime.mode`."""
        return "rootless" if self.owner is None else "rootful"

    @property
    def owner(self) -> tuple[int, int] | None:
        """See `Runtime.owner`."""
        return (USER_ID, USER_ID) if os.geteuid() == 0 else None

    async def start(self, folder: Path, limits: ContainerLimits) -> Container:
        """See `Runtime.start`."""
        return await SupervisedContainer.start(lambda: _Launch(self, folder.absolute(), limits), folder, self.owner)

    async def sweep(self) -> int:
        """See `Runtime.sweep`. The processes of a container die with its creator, so only cgroups can be left."""
        return await asyncio.to_thread(cgroups.sweep, self.cgroup_parents)


class _Launch:
    def __init__(self, runtime: BubblewrapRuntime, folder: Path, limits: ContainerLimits) -> None:
        name = new_name()
        self._runtime = runtime
        self._folder = folder
        self._limits = limits
        self._groups = {controller: parent / name for controller, parent in runtime.cgroup_parents.items()}
        self.monitored = None if self._groups else limits

    def prepare(self) -> list[str]:
        root, owner = self._runtime.image.root, self._runtime.owner
        assert root is not None
        cgroups.create(self._groups, self._limits)
        available = sorted(os.sched_getaffinity(0))
        options = {
            "cgroups": [str(group) for group in self._groups.values()],
            # A random choice spreads the containers over the CPUs.
            "cpus": self.monitored and random.sample(available, min(len(available), math.ceil(self._limits.cpus))),
            "user": owner,
            "mounts": {_STAGED_ROOT: str(root.absolute()), _STAGED_FOLDER: str(self._folder)},
        }
        arguments = bubblewrap.run_arguments(
            root=_STAGED_ROOT if owner else str(root.absolute()),
            entries={entry.name: os.readlink(entry) if entry.is_symlink() else None for entry in root.iterdir()},
            folder=_STAGED_FOLDER if owner else str(self._folder),
            cgroups={controller: str(group) for controller, group in self._groups.items()},
            limits=self._limits,
            program=PROGRAM,
        )
        launcher = [os.path.realpath(sys.executable), "-I", "-S", bubblewrap_launcher.__file__]
        prefix = low_priority.command() if self._limits.low_priority else []
        return [*prefix, *launcher, json.dumps(options), self._runtime.program, *arguments]

    async def kill(self, pid: int) -> None:
        # Bubblewrap's child is process 1. Bubblewrap exits when that and all others in the container are gone.
        for child in children_of(pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(child, signal.SIGKILL)

    async def remove(self, *, clean_exit: bool) -> None:
        await asyncio.to_thread(cgroups.remove, self._groups.values())
