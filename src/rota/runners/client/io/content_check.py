"""Checks the content of an output in a local file, for the outputs of runners and of local sessions."""

import asyncio
from pathlib import Path

from rota.errors import MediaError, VerificationFailed
from rota.runners.client.output_rules import MediaRules
from rota.runners.media.expectation import Media
from rota.runners.media.file_types import FILE_TYPES, SIGNATURE_BYTES
from rota.runners.media.io.inspection import find_mismatch, inspect
from rota.runners.media.io.run import ToolRunner


async def check_content(tools: ToolRunner | None, path: Path, expect: Media | None, rules: MediaRules | None) -> None:
    """Raises `VerificationFailed` if a file is not what it must be, or `MediaError` if that cannot be decided.

    Without `tools`, only the file's signature is checked.
    """
    if rules is not None and not FILE_TYPES[rules.extension].matches(await asyncio.to_thread(_start_of, path)):
        raise VerificationFailed(f"The output is not a {rules.extension} file.")
    if tools is None:
        assert expect is None, "an expectation needs ffprobe"
    elif rules is None:
        _reject_if(await find_mismatch(tools, path, expect or Media()))
    else:
        timed = rules.requested is not None
        probed, difference = await inspect(tools, path, expect or Media(), timed=timed, spot_checks=rules.spot_checks)
        _reject_if(difference)
        if rules.requested is None:
            return
        if (difference := rules.requested.mismatch(probed)) is None:
            rules.on_match()
        elif expect is None:
            await rules.on_mismatch(difference)


def _reject_if(difference: str | None) -> None:
    if difference is not None:
        raise VerificationFailed(f"The output does not match the expectation: {difference}.")


def _start_of(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(SIGNATURE_BYTES)
    except OSError as error:
        raise MediaError(f"Cannot read the output for verification: {error.strerror}. Try again.") from None
