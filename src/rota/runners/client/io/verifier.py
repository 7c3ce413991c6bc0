"""Verifies an output that a runner has uploaded, then copies it to its final key or deletes it.

This code runs on the trusted side. It first copies the staged object to a unique key for which no runner ever had a
URL, and then measures, hashes, probes and promotes that copy. A late upload through a URL that is still valid therefore
cannot change what was verified or delivered. The digest that the runner reported is not trusted, but a mismatch fails
the verification.
"""

import asyncio
import hashlib
import json
import posixpath
import re
import secrets
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rota.errors import ArgvNotAllowed, ObjectError, ObjectNotFound, VerificationFailed
from rota.objects.keys import check_final_key, verifying_key
from rota.objects.store import Head, ObjectStore
from rota.runners.argv import compile_argv
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.media.expectation import Media, mismatch
from rota.runners.media.ffmpeg_output import StderrTail
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.session_folder import SessionFolder

_EXTENSION: Final = re.compile(r"\.[A-Za-z0-9]{1,9}")
PROBE_S: Final = 60.0
"""The timeout for ffprobe, which reads only the stream headers of an output."""
PROBE_BYTES_MAX: Final = 8 * 1024 * 1024
"""The limit for ffprobe's output. It is enough for a file with thousands of streams."""
ROOM_BYTES: Final = 1024 * 1024
"""The disk allowance for ffprobe beyond the probed file. It is not expected to write anything."""


@dataclass(frozen=True, slots=True)
class Promoted:
    """A delivered output, with the size and digest that the verifier measured."""

    key: str
    size_bytes: int
    sha256: str


class Verifier:
    """Verifies and promotes staged outputs.

    Args:
        store: The store that holds staged and final outputs.
        tools: Runs ffprobe.
        folder: Where objects are downloaded for probing. Defaults to the system's temporary folder.
    """

    def __init__(self, store: ObjectStore, tools: ToolRunner, *, folder: Path | None = None) -> None:
        self._store = store
        self._tools = tools
        self._folder = folder

    async def promote(
        self, staged: str, final: str, *, bytes_max: int, expect: Media | None = None, sha256_hint: str | None = None
    ) -> Promoted:
        """Verifies a staged object and moves it to `final`, or deletes it if it is invalid.

        Args:
            staged: The staging key, from `staging_key`.
            final: The destination key, which must be outside the prefixes reserved for unverified outputs.
            bytes_max: The size limit.
            expect: What ffprobe must find. `None` accepts any content, for outputs that are not media files.
            sha256_hint: The digest that the runner reported.

        Raises:
            VerificationFailed: The output is invalid and has been deleted. The job fails with the class `runner`.
            ObjectError: The store is unavailable. Nothing was decided, and the call can be repeated.
        """
        check_final_key(final)
        private_copy = verifying_key(staged, secrets.token_hex(8))
        try:
            try:
                await self._check_size(staged, bytes_max)
                await self._store.copy(staged, private_copy)
                promoted = await self._verify(private_copy, final, bytes_max, expect, sha256_hint)
            except ObjectNotFound:
                raise VerificationFailed("Nothing was published: there is no staged object.") from None
            await self._store.copy(private_copy, final)
        except VerificationFailed:
            await self._store.delete(staged)
            raise
        finally:
            await self._store.delete(private_copy)
        await self._store.delete(staged)
        return promoted

    async def _check_size(self, key: str, bytes_max: int) -> Head:
        head = await self._store.head(key)
        if head is None:
            raise ObjectNotFound(f"There is no object {key!r}.")
        if head.size_bytes > bytes_max:
            raise VerificationFailed(
                f"The output has {head.size_bytes:,} bytes, but at most {bytes_max:,} are allowed."
            )
        return head

    async def _verify(
        self, key: str, final: str, bytes_max: int, expect: Media | None, sha256_hint: str | None
    ) -> Promoted:
        # Check the size again: the staged object may have been replaced before it was copied.
        head = await self._check_size(key, bytes_max)
        digest, size = hashlib.sha256(), 0
        with tempfile.TemporaryDirectory(prefix="rota-verify-", dir=self._folder) as folder:
            path = Path(folder) / f"output{_extension(final)}"
            try:
                with path.open("wb") as file:
                    async for chunk in self._store.read(key):
                        size += len(chunk)
                        if size > head.size_bytes:
                            break
                        digest.update(chunk)
                        if expect is not None:
                            await asyncio.to_thread(file.write, chunk)
            except OSError as error:
                raise ObjectError(
                    f"Cannot download the output for verification: {error.strerror}. Free some disk space."
                ) from None
            if size != head.size_bytes:
                # Runners cannot write to this key, so the store is at fault.
                raise ObjectError(
                    f"The store returned {size:,} bytes or more for an object of {head.size_bytes:,} bytes. Try again."
                )
            if sha256_hint is not None and sha256_hint.lower() != digest.hexdigest():
                raise VerificationFailed("The output's SHA-256 differs from the one that the runner reported.")
            if expect is not None:
                difference = mismatch(expect, await self._probe(Path(folder), path.name, size))
                if difference is not None:
                    raise VerificationFailed(f"The output does not match the expectation: {difference}.")
        return Promoted(final, size, digest.hexdigest())

    async def _probe(self, folder: Path, name: str, size: int) -> dict[str, Any]:
        arguments = ["-v", "error", "-show_format", "-show_streams", "-of", "json", name]
        out = bytearray()

        def collect(data: bytes) -> None:
            out.extend(data[: PROBE_BYTES_MAX - len(out)])

        try:
            argv = (await asyncio.to_thread(compile_argv, "ffprobe", arguments, SessionFolder(folder))).argv
            result = await self._tools.run(
                "ffprobe", argv, folder=folder, timeout_s=PROBE_S, bytes_left=lambda: size + ROOM_BYTES, stdout=collect,
                stderr=StderrTail().take,
            )  # fmt: skip
            probed = json.loads(bytes(out)) if result.exit_code == 0 else {}
        except (ArgvNotAllowed, ValueError, RecursionError):
            probed = {}
        except OpFailure as failure:
            # A file that makes ffprobe run out of time or memory is invalid. Other failures are not the file's fault.
            if failure.error.code not in (OpCode.TIMEOUT, OpCode.OUT_OF_MEMORY):
                raise
            probed = {}
        return probed if isinstance(probed, dict) else {}


def _extension(key: str) -> str:
    """Returns the key's file extension, which identifies formats that have no signature, or "" if it is unusual."""
    found = _EXTENSION.fullmatch(posixpath.splitext(key)[1])
    return found[0] if found else ""
