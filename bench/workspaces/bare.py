"""The baselines: plain Podman with the flags of a runner, and plain HTTP requests to the object store."""

import asyncio
import os
import shutil
import subprocess
import tempfile
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Self
from uuid import uuid4

import aiohttp

from bench.report import NotMeasured
from bench.workspaces.deployment import Deployment
from rota.runners.agent.io.sessions.workspace_downloads import DOWNLOADS_MAX
from rota.runners.workspaces import oci
from rota.runners.workspaces.io.detect import container_limits
from rota.runners.workspaces.io.oci import OciRuntime
from rota.runners.workspaces.runtime import DEFAULT_TEMPLATE, TEMPLATES, ContainerLimits, Image
from rota.settings.loading import load


@dataclass(frozen=True, slots=True)
class Podman:
    """Runs the `podman` command."""

    runtime: OciRuntime
    limits: ContainerLimits
    parent: Path

    @classmethod
    async def like_the_runner(cls, deployment: Deployment) -> Self:
        """Uses the image, the limits and the options that the deployment's runners use."""
        settings = load(environ=deployment.runner_environ, folder=deployment.folder)
        runtime = await OciRuntime.find("podman", Image(str(settings.runner_image)), version_min="0")
        return cls(runtime, container_limits(settings), deployment.folder)

    @asynccontextmanager
    async def container(self) -> AsyncIterator[Container]:
        """Provides a container that is not started yet, and removes it afterwards."""
        container = Container(self, f"rota-bench-{uuid4().hex}", Path(tempfile.mkdtemp(dir=self.parent)))
        if self.runtime.owner is not None:
            os.chown(container.folder, *self.runtime.owner)
        try:
            yield container
        finally:
            await self.call(oci.remove_arguments(self.runtime.engine, [container.name]))
            shutil.rmtree(container.folder, ignore_errors=True)

    async def call(self, arguments: Sequence[str]) -> None:
        """Runs a subcommand and reads its output. Raises `NotMeasured` if it fails."""
        process = await asyncio.create_subprocess_exec(
            *self.runtime.command(arguments), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        output, _ = await process.communicate()
        if process.returncode != 0:
            raise NotMeasured(f"podman {arguments[0]} failed: {output.decode(errors='replace')[-1000:]}")


@dataclass(frozen=True, slots=True)
class Container:
    """A container whose process 1 only sleeps."""

    podman: Podman
    name: str
    folder: Path

    async def run(self) -> None:
        """Starts the container. It lacks only the label by which runners sweep theirs."""
        runtime = self.podman.runtime
        _, *options = oci.run_arguments(
            runtime.engine,
            name=self.name,
            image=runtime.image.digest,
            folder=str(self.folder),
            limits=self.podman.limits,
            program=("sleep", "infinity"),
        )
        await self.podman.call(["run", "--detach", *(word for word in options if not word.startswith("--label="))])

    async def exec(self, *argv: str) -> None:
        """Runs a command in the container."""
        await self.podman.call(["exec", self.name, *argv])

    async def copy_template(self) -> None:
        """Fills the workspace with the default template."""
        await self.exec("sh", "-c", f"cp -R {TEMPLATES}/{DEFAULT_TEMPLATE}/. . && chmod -R u+rwX .")


async def put(http: aiohttp.ClientSession, url: str, content: bytes) -> None:
    """Uploads one object."""
    async with http.put(url, data=content, raise_for_status=True) as response:
        await response.read()


async def download(urls: Sequence[str], folder: Path) -> None:
    """Downloads objects into files, as many at a time as a runner does."""
    pending = enumerate(urls)

    async def drain() -> None:
        for number, url in pending:
            async with http.get(url, raise_for_status=True) as response:
                (folder / str(number)).write_bytes(await response.read())

    async with aiohttp.ClientSession() as http:
        await asyncio.gather(*(drain() for _ in range(DOWNLOADS_MAX)))
