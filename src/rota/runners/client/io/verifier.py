"""Verifies an output that a runner has uploaded, then copies it to its final key or deletes it.

This code runs on the trusted side. It first copies the staged object to a unique key for which no runner ever had a
URL, and then measures, hashes, probes and promotes that copy. A late upload through a URL that is still valid therefore
cannot change what was verified or delivered. The digest that the runner reported is not trusted, but a mismatch fails
the verification.

The store is not taken at its word either. Nothing is deleted until the final object is confirmed, and a fault of the
store raises `ObjectError`, which is no verdict on the runner.
"""

import posixpath
import re
import secrets
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.errors import ObjectError, ObjectNotFound, VerificationFailed
from rota.objects.io.cleanup import Cleanup
from rota.objects.io.visibility import Content, confirm, existing, previous, require, sha256_of, when_visible
from rota.objects.keys import check_final_key, verifying_key
from rota.objects.store import VISIBLE_S, Head, ObjectStore
from rota.runners.client.io.content_check import check_content
from rota.runners.client.io.downloads import download, temporary_folder
from rota.runners.client.output_rules import MediaRules
from rota.runners.media.expectation import Media
from rota.runners.media.io.run import ToolRunner

_EXTENSION: Final = re.compile(r"\.[A-Za-z0-9]{1,9}")


@dataclass(frozen=True, slots=True)
class Promoted:
    """A delivered output, with the size and digest that the verifier measured."""

    key: str
    size_bytes: int
    sha256: str


@dataclass(frozen=True, slots=True)
class _Terms:
    """What an output must satisfy."""

    bytes_max: int
    expect: Media | None
    rules: MediaRules | None
    sha256: str | None


class Verifier:
    """Verifies and promotes staged outputs.

    Args:
        store: The store that holds staged and final outputs.
        tools: Runs ffprobe. Without it, only the signatures of media files are checked.
        folder: Where objects are downloaded for probing. Defaults to the system's temporary folder.
        cleanup: Deletes the temporary objects. If it is given, it also sweeps after a delivery.
        visible_s: How long to wait for a new object to appear in the store.
    """

    def __init__(
        self,
        store: ObjectStore,
        tools: ToolRunner | None,
        *,
        folder: Path | None = None,
        cleanup: Cleanup | None = None,
        visible_s: float = VISIBLE_S,
    ) -> None:
        self._store = store
        self._tools = tools
        self._folder = folder
        self._cleanup = cleanup or Cleanup(store)
        self._sweeps = cleanup is not None
        self._visible_s = visible_s

    async def promote(
        self,
        staged: str,
        final: str,
        *,
        bytes_max: int,
        expect: Media | None = None,
        rules: MediaRules | None = None,
        sha256_hint: str | None = None,
    ) -> Promoted:
        """Verifies a staged object and moves it to `final`, or deletes it if it is invalid.

        Args:
            staged: The staging key, from `staging_key`.
            final: The destination key, which must be outside the prefixes reserved for unverified outputs.
            bytes_max: The size limit.
            expect: What ffprobe must find.
            rules: What the output's name and the spec demand. Without these and `expect`, any content is accepted.
            sha256_hint: The digest that the runner reported.

        Raises:
            VerificationFailed: The output is invalid and has been deleted. The job fails with the class `runner`.
            MediaError: ffprobe failed on this machine. Nothing was decided, and the call can be repeated.
            ObjectError: The store is unavailable. Nothing was decided, and the call can be repeated.
        """
        check_final_key(final)
        private_copy = verifying_key(staged, secrets.token_hex(8))
        try:
            content = await self._verify(staged, private_copy, final, _Terms(bytes_max, expect, rules, sha256_hint))
        except VerificationFailed:
            await self._cleanup.discard(staged, private_copy)
            raise
        except BaseException:
            await self._cleanup.discard(private_copy)
            raise

        async def deliver() -> None:
            await self._despite_delay(lambda: self._store.copy(private_copy, final))

        before = await previous(self._store, final)
        await deliver()
        await confirm(self._store, final, content, before=before, wait_s=self._visible_s, repeat=deliver)
        await self._cleanup.discard(staged, private_copy)
        if self._sweeps:
            self._cleanup.sweep_if_due(final)
        return Promoted(final, content.size_bytes, content.sha256)

    async def _verify(self, staged: str, private_copy: str, final: str, terms: _Terms) -> Content:
        try:
            uploaded = await when_visible(lambda: require(self._store, staged), self._visible_s)
        except ObjectNotFound:
            raise VerificationFailed(
                f"Nothing was published: there is no staged object after {self._visible_s:g} s (objects_visible_s)."
            ) from None
        check_size(uploaded, terms.bytes_max)
        await self._despite_delay(lambda: self._store.copy(staged, private_copy))
        head = await self._despite_delay(lambda: existing(self._store, private_copy))
        if head.size_bytes != uploaded.size_bytes and await self._store.head(staged) == uploaded:
            raise ObjectError(
                f"The store's copy of an object of {uploaded.size_bytes:,} bytes has {head.size_bytes:,}. Try again."
            )
        # Check the size again: the staged object may have been replaced before it was copied.
        check_size(head, terms.bytes_max)
        async with temporary_folder(self._folder) as folder:
            path = folder / probed_name(final, terms.rules)
            is_media = terms.expect is not None or terms.rules is not None
            sha256 = await self._despite_delay(
                lambda: self._download(private_copy, head.size_bytes, path if is_media else None)
            )
            if terms.sha256 is not None and terms.sha256.lower() != sha256:
                original = await self._despite_delay(lambda: sha256_of(self._store, staged))
                if original != sha256 and await self._store.head(staged) == uploaded:
                    raise ObjectError("The store returned different content for an object and its copy. Try again.")
                raise VerificationFailed("The output's SHA-256 differs from the one that the runner reported.")
            if is_media:
                await check_content(self._tools, path, terms.expect, terms.rules)
        return Content(head.size_bytes, sha256, head.etag)

    async def _despite_delay[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Uses an object that is known to exist. Runners cannot delete, so if it is missing, the store is at fault."""
        try:
            return await when_visible(attempt, self._visible_s)
        except ObjectNotFound as error:
            raise ObjectError(f"The store has lost an object that it had accepted. {error} Try again.") from None

    async def _download(self, key: str, size_bytes: int, path: Path | None) -> str:
        """Returns an object's digest, and saves the object if `path` is given."""
        found = await download(self._store, key, path, bytes_max=size_bytes)
        if found.bytes != size_bytes:
            # Runners cannot write to this key, so the store is at fault.
            raise ObjectError(
                f"The store returned {found.bytes:,} bytes or more for an object of {size_bytes:,} bytes. Try again."
            )
        return found.sha256


def check_size(head: Head, bytes_max: int) -> None:
    """Raises `VerificationFailed` if an output is too large."""
    if head.size_bytes > bytes_max:
        raise VerificationFailed(f"The output has {head.size_bytes:,} bytes, but at most {bytes_max:,} are allowed.")


def probed_name(key: str, rules: MediaRules | None) -> str:
    """Returns a file name for probing. It keeps a usual extension, which identifies formats that have no signature."""
    found = _EXTENSION.fullmatch(posixpath.splitext(key)[1] if rules is None else rules.extension)
    return f"output{found[0] if found else ''}"
