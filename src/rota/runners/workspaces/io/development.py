"""Builds the image for `rota dev` and the demo, and finds a container runtime that can run it."""

import dataclasses
import shutil
import sys
from pathlib import Path
from typing import Final

from rota.errors import RunnerError
from rota.runners.media.io.tools import Tools
from rota.runners.workspaces.image.io import build, engines
from rota.runners.workspaces.image.io.archive import tag_of
from rota.runners.workspaces.image.io.commands import Report
from rota.runners.workspaces.image.io.store import find_image, store_of
from rota.runners.workspaces.io.detect import detect_runtime
from rota.runners.workspaces.runtime import Image, Runtime
from rota.settings import Settings

PODMAN_MIN: Final = "4.3"
"""Debian 12 has this version, which is below a runner's default minimum."""
INSTALL: Final = (
    "Workspaces need a sandbox. Install bubblewrap or Podman, such as with `apt install bubblewrap` or "
    "`apt install podman`. On macOS, install Podman or Docker Desktop."
)


def prepare_image(given: Settings, folder: Path, tools: Tools, report: Report) -> Settings:
    """Builds the image unless an earlier run did, and returns the settings with which a runner uses it.

    Raises:
        RunnerError: No sandbox or no Node.js is installed, or the build failed.
    """
    if not any(map(shutil.which, ("bwrap", *engines.ENGINES))):
        raise RunnerError(INSTALL)
    settings = dataclasses.replace(given, runner_podman_min=PODMAN_MIN)
    if not sys.platform.startswith("linux") and (built := find_image(settings)) is not None:
        return dataclasses.replace(settings, runner_image=built.digest)
    settings = dataclasses.replace(settings, runner_image_store=given.runner_image_store or str(folder / "images"))
    store = store_of(settings)
    image = build.build_once(store, tools, report)
    for engine in engines.working_engines(settings.runner_container):
        try:
            build.load_into(engine, store, image, report)
            break
        except RunnerError as error:
            report(str(error))  # Another runtime may work.
    return dataclasses.replace(settings, runner_image=image.digest)


async def find_runtime(settings: Settings, scratch: Path) -> Runtime:
    """Returns the runtime that the runners will use. Raises `RunnerError` if none passes the probe."""
    detected = await detect_runtime(settings, scratch=scratch)
    if detected.runtime is None:
        raise RunnerError(f"{INSTALL}\n{detected.missing}")
    return detected.runtime


def how_to_delete(image: Image, settings: Settings) -> str:
    """Returns the advice on how to free the disk space of the image."""
    steps = [f"delete {image.root.parent}"] if image.root else []
    for engine in engines.working_engines(settings.runner_container):
        if engines.has_image(engine, image.digest):
            steps.append(f"run `{engine} rmi {tag_of(image.digest)}`")
    return f"The image is kept for the next run. To free its space, {' and '.join(steps)}."


def environ_for(settings: Settings, runtime: Runtime) -> dict[str, str]:
    """Returns the variables with which the runners use this runtime, and the gateway accepts it."""
    return {
        "ROTA_RUNNER_CONTAINER": runtime.name,
        "ROTA_RUNNER_IMAGE": runtime.image.digest,
        "ROTA_RUNNER_IMAGE_STORE": str(store_of(settings).folder),
        "ROTA_RUNNER_PODMAN_MIN": settings.runner_podman_min,
        "ROTA_GATEWAY_ALLOW_BUBBLEWRAP": "true",
    }
