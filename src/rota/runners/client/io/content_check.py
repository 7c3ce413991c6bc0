"""Checks the content of an output in a local file, for the outputs of runners and of local sessions."""

import asyncio
from pathlib import Path

from rota.errors import MediaError, VerificationFailed
from rota.runners.client.order import LONE_SEGMENT, UNMEASURED
from rota.runners.client.output_rules import MediaRules
from rota.runners.media.expectation import Media
from rota.runners.media.file_types import FILE_TYPES, SIGNATURE_BYTES, WEBM_SEGMENT
from rota.runners.media.io.inspection import find_mismatch, inspect
from rota.runners.media.io.mp4_boxes import is_fragment
from rota.runners.media.io.run import ToolRunner


async def check_content(tools: ToolRunner | None, path: Path, expect: Media | None, rules: MediaRules | None) -> None:
    """Raises `VerificationFailed` if a file is not what it must be, or `MediaError` if that cannot be decided.

    Without `tools`, only the file's signature is checked.
    """
    if rules is not None:
        start, is_segment = await asyncio.to_thread(_start_of, path)
        if is_segment and rules.kind != "image" and expect is None:
            if rules.on_film is not None:
                await rules.on_film(LONE_SEGMENT)
            return
        if not FILE_TYPES[rules.extension].matches(start):
            raise VerificationFailed(f"The output is not a {rules.extension} file.")
    if tools is None:
        assert expect is None, "an expectation needs ffprobe"
        if rules is not None and rules.on_film is not None:
            await rules.on_film(UNMEASURED)
    elif rules is None:
        _reject_if(await find_mismatch(tools, path, expect or Media()))
    else:
        timed = rules.on_film is not None
        found = await inspect(tools, path, expect or Media(), timed=timed, spot_checks=rules.spot_checks)
        _reject_if(found.difference)
        if rules.on_film is not None and found.film is not None:
            await rules.on_film(found.film)


def _reject_if(difference: str | None) -> None:
    if difference is not None:
        raise VerificationFailed(f"The output does not match the expectation: {difference}.")


def _start_of(path: Path) -> tuple[bytes, bool]:
    """Returns the start of a file, and whether the file is a segment that cannot be probed alone."""
    try:
        with path.open("rb") as file:
            start = file.read(SIGNATURE_BYTES)
        return start, start.startswith(WEBM_SEGMENT) or is_fragment(path)
    except OSError as error:
        raise MediaError(f"Cannot read the output for verification: {error.strerror}. Try again.") from None
