"""Searches this machine for a container runtime and ffmpeg, and removes what killed processes have left."""

import asyncio
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from rota.errors import SettingsError
from rota.io.host import usable_resources
from rota.io.scratch import Scratch
from rota.runners.agent.io import capabilities
from rota.runners.agent.io.main import scratch_folder
from rota.runners.local.slots import default_slots
from rota.runners.media.io.container_run import find_image_tools
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.supervision import MediaTools
from rota.runners.workspaces.io.detect import container_limits, detect_runtime
from rota.runners.workspaces.runtime import Runtime
from rota.settings import Settings

SCRATCH_PREFIX: Final = "process-"


@dataclass(frozen=True, slots=True)
class Found:
    """The result of the search.

    Attributes:
        runtime: Runs containers, if this machine can.
        no_runtime: Why there is no runtime, and what to do.
        tools: Runs ffmpeg and ffprobe, if there are any. The caller closes it.
        no_tools: Why there is no ffmpeg, and what to do.
        ffmpeg: The version of ffmpeg and its sandbox, for display.
    """

    runtime: Runtime | None = None
    no_runtime: str = ""
    tools: MediaTools | None = None
    no_tools: str = ""
    ffmpeg: str = ""


def local_settings(settings: Settings) -> Settings:
    """Returns the settings with `runner_slots` set to the local slots, among which the memory is divided."""
    host = usable_resources()
    slots = settings.local_slots or default_slots(cpus=host.cpus, memory_bytes=host.memory_bytes)
    return replace(settings, runner_slots=slots)


def local_folder(settings: Settings) -> Path:
    """Returns the folder that the processes of this machine share."""
    return scratch_folder(settings) / "local"


def local_scratch(settings: Settings) -> Scratch:
    """Returns the folders for one engine. They are created on first use."""
    return Scratch(local_folder(settings), prefix=SCRATCH_PREFIX)


async def probe(settings: Settings, scratch: Scratch, *, known: Found | None = None) -> Found:
    """Returns what this machine has. What `known` already has is kept.

    Raises:
        SettingsError: The scratch folder cannot be used.
    """
    found = known or Found()
    try:
        folder = await asyncio.to_thread(scratch.open)
    except OSError as error:
        raise SettingsError(
            f"Local sessions cannot use {local_folder(settings)}: {error.strerror}. Set ROTA_RUNNER_SCRATCH to another "
            "folder."
        ) from None
    if found.runtime is None:
        detected = await detect_runtime(settings, scratch=folder)
        found = replace(found, runtime=detected.runtime, no_runtime=detected.missing)
        if detected.runtime is not None:
            await detected.runtime.sweep()
    return found if found.tools is not None else await _with_tools(found, settings, folder)


async def _with_tools(found: Found, settings: Settings, folder: Path) -> Found:
    limits = container_limits(settings)
    runtime = found.runtime if settings.runner_ffmpeg_mode == "container" else None
    if runtime is not None and (image := await find_image_tools(runtime, limits, scratch=folder)) is not None:
        return replace(found, tools=image.tools, ffmpeg=f"{image.version}, in a {runtime.name} container")
    host = await asyncio.to_thread(capabilities.probe, settings)
    if host.tools is None or host.isolation is None:
        return replace(found, no_tools=host.missing)
    sandbox = ", ".join(host.isolation.layers) or "none"
    return replace(
        found,
        tools=ToolRunner(
            host.tools, host.isolation, memory_bytes_max=limits.memory_bytes, is_low_priority=limits.low_priority
        ),
        ffmpeg=f"{host.capabilities.ffmpeg_version}, sandbox: {sandbox}",
    )
