"""Finds a container runtime that passes the live probe on this machine."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.io.host import usable_resources
from rota.io.logs.log import get_logger
from rota.io.posix_only import is_posix
from rota.runners.media.io.run import MEMORY_SHARE
from rota.runners.workspaces.image.io.store import find_image
from rota.runners.workspaces.io.probe import check_runtime
from rota.runners.workspaces.runtime import ContainerLimits, Image, Runtime, RuntimeName, Unusable
from rota.settings import Settings
lazy from rota.runners.workspaces.io.bubblewrap import BubblewrapRuntime
lazy from rota.runners.workspaces.io.oci import OciRuntime

MIB: Final = 1 << 20
RUNTIMES: Final[tuple[RuntimeName, ...]] = ("podman", "docker", "bubblewrap")
"""The order in which `runner_container=auto` tries them."""

log = get_logger("rota.sandbox")


@dataclass(frozen=True, slots=True)
class Detected:
    """The result of the search for a container runtime.

    Attributes:
        runtime: The runtime, or `None` if this machine cannot run workspaces.
        missing: Why there is no runtime, and what to install or set. Empty if there is one.
    """

    runtime: Runtime | None
    missing: str = ""


def container_limits(settings: Settings) -> ContainerLimits:
    """Returns the limits of one session's container."""
    host = usable_resources()
    memory_mib = settings.runner_memory_mib or int(host.memory_bytes * MEMORY_SHARE) // settings.runner_slots // MIB
    return ContainerLimits(
        pids=settings.runner_pids,
        memory_bytes=memory_mib * MIB,
        cpus=min(settings.runner_cpus or host.cpus, host.cpus),
        low_priority=settings.runner_low_priority,
    )


async def detect_runtime(settings: Settings, *, scratch: Path) -> Detected:
    """Returns the first runtime that passes the live probe. The probe makes a temporary folder in `scratch`."""
    if settings.runner_container == "none":
        return Detected(None, "Containers are turned off (runner_container is none).")
    if not is_posix():
        return Detected(None, "Workspaces do not run on Windows. Run their runner in WSL 2.")
    if (image := find_image(settings)) is None:
        return Detected(
            None,
            "This machine has no runtime image. Install Podman, Docker or bubblewrap, and run "
            "`rota runner build-image`.",
        )
    reasons: list[str] = []
    for name in RUNTIMES if settings.runner_container == "auto" else (settings.runner_container,):
        try:
            runtime = await _probed(name, image, settings, scratch)
        except Unusable as error:
            reasons.append(f"{name}: {error}")
        else:
            if reasons:
                log.info("preferred container runtimes cannot be used", chosen=name, reasons=" ".join(reasons))
            return Detected(runtime)
    return Detected(None, " ".join(["No container runtime can be used.", *reasons]))


async def _probed(name: RuntimeName, image: Image, settings: Settings, scratch: Path) -> Runtime:
    # A runner on Windows imports this module too.
    if name != "bubblewrap":
        floor = settings.runner_podman_min if name == "podman" else settings.runner_docker_min
        engine = await OciRuntime.find(name, image, version_min=floor)
        await check_runtime(engine, scratch=scratch)
        return engine
    bubblewrap = await BubblewrapRuntime.find(image)
    await check_runtime(bubblewrap, scratch=scratch, monitored=not bubblewrap.cgroup_parents)
    if not bubblewrap.cgroup_parents:
        log.warning("no cgroup is writable, so the memory limit of containers is approximate")
    return bubblewrap
