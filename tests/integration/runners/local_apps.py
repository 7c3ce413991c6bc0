"""Apps in local mode, for tests."""

import asyncio
import contextlib
import os

import psutil

import rota
from rota.settings import Settings
from tests.workspace_image import configure_client

COMPILE = "video.compile"
TONE = ["-f", "lavfi", "-i", "sine=duration=1"]
ENDLESS = ["-re", "-f", "lavfi", "-i", "sine=duration=600", "endless.wav"]
WAIT_S = 60.0


def local_settings(folder, **more):
    """Returns settings with a folder store and no container runtime, whose files are all below `folder`."""
    defaults = {
        "compute_mode": "local",
        "objects": f"folder:{folder / 'objects'}",
        "runner_scratch": str(folder / "scratch"),
        "runner_container": "none",
        "runner_floor_mib": 1,
        "gateway_wait_s": WAIT_S,
    }
    return Settings(**defaults | more)


def local_environ(folder, **more):
    """Returns the same settings as variables."""
    return {
        "ROTA_COMPUTE_MODE": "local",
        "ROTA_OBJECTS": f"folder:{folder / 'objects'}",
        "ROTA_RUNNER_FLOOR_MIB": "1",
        "ROTA_RUNNER_SCRATCH": str(folder / "scratch"),
        "ROTA_RUNNER_CONTAINER": "none",
        **more,
    }


def runtime_settings(environ, monkeypatch):
    """Applies the variables of `runtime_environ`, and returns those that are settings."""
    configure_client(environ, monkeypatch)
    return {name.removeprefix("ROTA_").lower(): value for name, value in environ.items() if name.startswith("ROTA_")}


@contextlib.asynccontextmanager
async def local_app(folder, **more):
    app = rota.App(settings=local_settings(folder, **more))
    try:
        yield app
    finally:
        await app.stop()


def scratch_files(folder):
    """Returns the names of the files that sessions and outputs have below `folder`, without lock files."""
    found = [names for path, _, names in os.walk(folder / "scratch" / "local") if "/process-" in path]
    return sorted(name for names in found for name in names if name != "lock")


def ffmpeg_with(word):
    """Returns the running ffmpeg that has this word in an argument, or None."""
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            if process.name().startswith("ffmpeg") and word in " ".join(process.cmdline()):
                return process
    return None


async def eventually(condition):
    async with asyncio.timeout(WAIT_S):
        while not condition():
            await asyncio.sleep(0.1)
