"""The checks of `rota doctor` for local mode. They start a container, so the console does not run them."""

from collections.abc import Iterator
from typing import Final

from rota.errors import SettingsError
from rota.io.posix_only import is_posix
from rota.queue.monitor.health import Check, Level
from rota.settings import Settings
lazy from rota.runners.local.io.probe import Found, local_scratch, local_settings, probe

ABOUT: Final = "local mode"


async def check_local_mode(settings: Settings) -> list[Check]:
    """Returns what a local session would find on this machine, or an empty list if sessions always use runners."""
    if settings.compute_mode == "runners":
        return []
    if not is_posix():
        return [Check(ABOUT, Level.NOTE, "local sessions do not run on Windows", "Run their worker in WSL 2.")]
    settings, scratch = local_settings(settings), local_scratch(settings)
    try:
        found = await probe(settings, scratch)
        if found.tools is not None:
            await found.tools.close()
    except SettingsError as error:
        return [Check(ABOUT, Level.PROBLEM, "sessions have no folder", str(error))]
    finally:
        await scratch.close()
    return list(_checks(settings, found))


def _checks(settings: Settings, found: Found) -> Iterator[Check]:
    is_fallback = settings.compute_mode == "auto" and settings.gateway_url is not None
    when = " while the gateway's internal API is disabled" if is_fallback else ""
    yield Check(ABOUT, Level.OK, f"sessions run on this machine{when}, up to {settings.runner_slots} at once")
    # An application may use only one kind of session, so a missing part is a warning only if neither can run.
    level = Level.WARNING if found.tools is None and found.runtime is None else Level.NOTE
    if found.tools is None:
        yield Check(ABOUT, level, "media sessions cannot run", found.no_tools)
    else:
        yield Check(ABOUT, Level.OK, f"media sessions use ffmpeg {found.ffmpeg}")
    if found.runtime is None:
        yield Check(ABOUT, level, "workspaces cannot run", found.no_runtime)
    else:
        yield Check(ABOUT, Level.OK, f"workspaces use {found.runtime.name} and the image {found.runtime.image.digest}")
    if settings.objects is None:
        yield Check(
            ABOUT,
            Level.NOTE,
            "no object store is set, so sessions cannot stage or publish",
            "Set ROTA_OBJECTS=folder:PATH or s3://bucket.",
        )
