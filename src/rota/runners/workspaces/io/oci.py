"""The `Runtime` for Podman and Docker."""

import contextlib
import os
import resource
import shutil
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from rota.runners.workspaces import oci
from rota.runners.workspaces.io.container import SupervisedContainer
from rota.runners.workspaces.io.ownership import is_abandoned, new_name
from rota.runners.workspaces.io.programs import Output, find_program, run_program
from rota.runners.workspaces.io.supervisor import PROGRAM, unavailable
from rota.runners.workspaces.runtime import Container, ContainerLimits, Image, RuntimeName, Unusable


@dataclass(frozen=True, slots=True)
class OciRuntime:
    """Implements `Runtime` with the command-line client `program` of an engine."""

    program: str
    engine: oci.Engine
    image: Image

    @classmethod
    async def find(cls, name: oci.EngineName, image: Image, *, version_min: str) -> Self:
        """Returns the installed engine of this name. Raises `Unusable`."""
        if (program := find_program(name)) is None:
            raise Unusable(f"It is not installed. Install version {version_min} or later.")
        info = await run_program([program, "info", "--format={{json .}}"])
        if info.error is not None and not info.stdout.startswith("{"):
            raise Unusable(f"`{name} info` fails: {info.error}.")
        engine = oci.engine_of(name, info.stdout, _host())
        oci.check_version(engine, version_min)
        runtime = cls(program, engine, image)
        if (await runtime.call(["image", "inspect", "--format={{.Id}}", image.id_in(name)])).error is not None:
            raise Unusable(f"It does not have the image {image.digest}. Run `rota runner build-image` as this user.")
        return runtime

    @property
    def name(self) -> RuntimeName:
        """See `Runtime.name`."""
        return self.engine.name

    @property
    def mode(self) -> str:
        """See `Runtime.mode`."""
        return self.engine.mode

    @property
    def owner(self) -> tuple[int, int] | None:
        """See `Runtime.owner`."""
        return self.engine.owner

    async def start(self, folder: Path, limits: ContainerLimits) -> Container:
        """See `Runtime.start`."""
        return await SupervisedContainer.start(lambda: _Launch(self, folder.absolute(), limits), folder, self.owner)

    async def sweep(self) -> int:
        """See `Runtime.sweep`."""
        names = list(filter(is_abandoned, (await self.call(oci.list_arguments())).stdout.split()))
        return len(names) if names and (await self.call(oci.remove_arguments(self.engine, names))).error is None else 0

    def command(self, arguments: Sequence[str]) -> list[str]:
        """Returns the whole command line for a subcommand."""
        return [self.program, *self.engine.global_options, *arguments]

    async def call(self, arguments: Sequence[str]) -> Output:
        """Runs a subcommand."""
        return await run_program(self.command(arguments))


@dataclass(frozen=True, slots=True)
class _Launch:
    runtime: OciRuntime
    folder: Path
    limits: ContainerLimits
    name: str = field(default_factory=new_name)
    monitored: None = None

    def prepare(self) -> list[str]:
        self.folder.stat()  # Docker would create a missing folder.
        try:
            arguments = oci.run_arguments(
                self.runtime.engine,
                name=self.name,
                image=self.runtime.image.id_in(self.runtime.name),
                folder=str(self.folder),
                limits=self.limits,
                program=PROGRAM,
            )
        except Unusable as error:
            raise unavailable(str(error)) from None
        return self.runtime.command(arguments)

    async def kill(self, pid: int) -> None:
        await self.remove(clean_exit=False)

    async def remove(self, *, clean_exit: bool) -> None:
        if not clean_exit:  # Otherwise `run --rm` has removed it.
            await self.runtime.call(oci.remove_arguments(self.runtime.engine, [self.name]))


def _host() -> oci.Host:
    def hard_limit(kind: int) -> int:
        limit = resource.getrlimit(kind)[1]
        return sys.maxsize if limit == resource.RLIM_INFINITY else limit

    processes = hard_limit(resource.RLIMIT_NPROC)
    with contextlib.suppress(OSError):
        # Podman lowers its own limit to this.
        processes = min(processes, int(Path("/proc/sys/kernel/pid_max").read_bytes()))
    return oci.Host(
        user=(os.geteuid(), os.getegid()),
        linux=sys.platform == "linux",
        systemd=os.path.isdir("/run/systemd/system"),
        runc=find_program("runc") or shutil.which("runc", path="/usr/sbin:/usr/local/sbin"),
        open_files=hard_limit(resource.RLIMIT_NOFILE),
        processes=processes,
    )
