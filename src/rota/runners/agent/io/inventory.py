"""Finds the templates and the fonts that a runner has, by running commands in the way that its sessions do."""

import contextlib
import tempfile
from pathlib import Path
from typing import Final

from rota.formats.units import MIB
from rota.io import timeouts
from rota.io.logs.log import get_logger
from rota.runners.failures import OpFailure
from rota.runners.media.io.supervision import MediaTools
from rota.runners.messages import TEMPLATES_MAX
from rota.runners.workspaces.job_spec import offered_templates
from rota.runners.workspaces.runtime import TEMPLATES, ContainerLimits, Runtime

TIMEOUT_S: Final = 60.0
NO_FONTSET: Final = "0"
"""Also the default of `runner_fontset`."""
FONTSET: Final = "1"
FAMILIES: Final = ("DejaVu Sans", "DejaVu Serif", "DejaVu Sans Mono")
"""The fonts of `FONTSET`, which the runtime image has."""
_LIST_SCRIPT: Final = r"""
cd "$1" || exit 0
for name in *; do
    if [ -d "$name" ]; then printf '%s\0' "$name"; cat "./$name/package.json"; printf '\0'; fi
done
"""

log = get_logger("rota.runner")


async def find_templates(runtime: Runtime, limits: ContainerLimits, *, scratch: Path) -> tuple[str, ...] | None:
    """Returns the capability `templates`, or None if the image's templates cannot be listed."""
    output, argv = bytearray(), ("sh", "-c", _LIST_SCRIPT, "sh", TEMPLATES)
    with contextlib.suppress(OpFailure, OSError), _temporary_folder(scratch) as folder:
        container = await runtime.start(Path(folder), limits)
        try:
            async with timeouts.timeout(TIMEOUT_S):
                ended = await container.run(argv, stdout=output.extend, stderr=lambda _: None)
        finally:
            await container.stop()
        if ended.exit_code == 0 and len(templates := offered_templates(bytes(output))) <= TEMPLATES_MAX:
            return templates
    log.warning("the templates of the runtime image cannot be listed, so this runner takes jobs for any template")
    return None


async def find_fontset(tools: MediaTools, configured: str, *, scratch: Path) -> str:
    """Returns the capability `fontsetVersion`. `configured` is `runner_fontset`, which names an operator's own set."""
    output, draws = bytearray(), False
    filters = ",".join(f"drawtext=text=A:font={family}" for family in FAMILIES)
    argv = ("-nostdin", "-v", "verbose", "-f", "lavfi", "-i", "color=s=32x32:d=0.04", "-vf", filters, "-f", "null", "-")
    with contextlib.suppress(OpFailure, OSError), _temporary_folder(scratch) as folder:
        try:
            ended = await tools.run(
                "ffmpeg",
                argv,
                folder=Path(folder),
                timeout_s=TIMEOUT_S,
                bytes_left=lambda: 64 * MIB,
                stdout=output.extend,
                stderr=output.extend,
            )
            draws = ended.exit_code == 0
        finally:
            await tools.release(Path(folder))
    if configured != NO_FONTSET:
        if not draws:
            log.warning("runner_fontset is set, but ffmpeg has no drawtext filter or no font", fontset=configured)
        return configured
    # Fontconfig silently replaces a missing family, so only the names of the loaded files prove anything.
    return FONTSET if draws and names_all_fonts(bytes(output)) else NO_FONTSET


def names_all_fonts(log: bytes) -> bool:
    """Returns whether ffmpeg's log names the file of each family in `FAMILIES`, with either separator of paths."""
    text = log.replace(b"\\", b"/")
    return all(f"/{family.replace(' ', '')}.ttf".encode() in text for family in FAMILIES)


def _temporary_folder(scratch: Path) -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="inventory-", dir=scratch if scratch.is_dir() else None)
