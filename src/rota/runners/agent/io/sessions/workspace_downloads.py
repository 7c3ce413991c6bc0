"""Implements the ops that download into a workspace: `stage` for one file, and `hydrate` for a manifest."""

import asyncio
import contextlib
import hashlib
import os
import stat
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from rota.io.cancellation import run_shielded
from rota.objects.store import CHUNK_BYTES
from rota.runners import ops
from rota.runners.agent.io.sessions.commands import OnProgress
from rota.runners.agent.io.sessions.dispatch import Checkpoint, in_thread, stop_all
from rota.runners.agent.io.sessions.file_ops import byte_progress, check_digest, object_too_large
from rota.runners.agent.io.sessions.files import open_to_read
from rota.runners.agent.io.sessions.transfers import SMALL_BYTES, OnBytes, Transfers
from rota.runners.agent.io.sessions.workspace_files import CountedFile, WorkspaceFiles
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.workspaces.links import redirection
from rota.runners.workspaces.paths import as_operand, folders_of, manifest_files

DOWNLOADS_MAX: Final = 16
"""The concurrent downloads of one `hydrate`: enough to hide a store's latency, and little memory."""
BATCH_FILES: Final = 64
"""How many small files `hydrate` writes in one thread call, which costs more than writing one of them."""


class Downloads:
    """Downloads objects into one workspace. The methods raise `OpFailure`."""

    def __init__(self, files: WorkspaceFiles, transfers: Transfers) -> None:
        self._files, self._transfers = files, transfers

    async def stage(self, args: ops.StageArgs, progress: OnProgress) -> ops.TransferResult:
        """Downloads one object. A bad path fails before the download starts."""
        target = _Target(self._files, await asyncio.to_thread(self._files.resolve, args.path))
        try:
            await in_thread(lambda _: target.open())
            transferred = await self._download(target, args, byte_progress(progress))
            await in_thread(lambda _: target.commit())
            return replace(transferred, resolved_path=redirection(args.path, target.name))
        finally:
            await target.discard()

    async def hydrate(self, args: ops.HydrateArgs, progress: OnProgress) -> ops.HydrateResult:
        """Makes the files of a manifest match their digests. Nothing is written unless the whole manifest is valid."""
        wanted = await in_thread(lambda checkpoint: self._prepare(args, checkpoint))
        await _Hydration(self._files, self._download, wanted, progress).run()
        return ops.HydrateResult(restored=len(wanted), skipped=len(args.manifest) - len(wanted))

    async def _download(
        self, target: _Target, source: ops.StageArgs | ops.ManifestEntry, on_bytes: OnBytes
    ) -> ops.TransferResult:
        quota = self._files.quota
        if isinstance(source, ops.StageArgs) and source.max_bytes <= quota.bytes_max:
            bytes_max, too_large = source.max_bytes, object_too_large(source)
        else:
            bytes_max, too_large = quota.bytes_max, quota.exceeded()
        transferred = await self._transfers.get(
            source.url, target.write, bytes_max=bytes_max, too_large=too_large, on_bytes=on_bytes
        )
        check_digest(transferred, source.sha256)
        return transferred

    def _prepare(self, args: ops.HydrateArgs, checkpoint: Checkpoint) -> Mapping[str, ops.ManifestEntry]:
        """Validates a manifest, removes what is in the way of its files, and returns those that must be downloaded."""
        files, entries = self._files, manifest_files(args.manifest)
        for entry in entries.values():
            self._transfers.check_url(entry.url, OpCode.STAGE_FAILED)
        new_folders = set()
        for folder in folders_of(entries):
            checkpoint()
            status = files.status_of(folder)
            if status is None or not stat.S_ISDIR(status.st_mode):
                files.delete(folder, checkpoint)
                files.make_parents(f"{folder}/.")
                files.quota.reserve(0)
                new_folders.add(folder)
        wanted = {}
        for name, entry in entries.items():
            checkpoint()
            status = None if name.rpartition("/")[0] in new_folders else files.status_of(name)
            if status is not None and not stat.S_ISREG(status.st_mode):
                files.delete(name, checkpoint)
            elif status is not None and self._digest_of(name, status, checkpoint) == entry.sha256.lower():
                files.written[name] = status
                continue
            wanted[name] = entry
        return wanted

    def _digest_of(self, name: str, status: os.stat_result, checkpoint: Checkpoint) -> str | None:
        # A file that is larger than the quota is sparse, and cannot equal a download.
        if status.st_nlink > 1 or status.st_size >= self._files.quota.bytes_max:
            return None
        digest = hashlib.sha256()
        with open_to_read(self._files.folder, as_operand(name)) as file:
            while chunk := file.read(CHUNK_BYTES):
                checkpoint()
                digest.update(chunk)
        return digest.hexdigest()


class _Hydration:
    """The downloads of one `hydrate`."""

    def __init__(
        self,
        files: WorkspaceFiles,
        download: Callable[[_Target, ops.ManifestEntry, OnBytes], Awaitable[object]],
        wanted: Mapping[str, ops.ManifestEntry],
        progress: OnProgress,
    ) -> None:
        self._files, self._download, self._progress = files, download, progress
        self._pending, self._total, self._done = iter(wanted.items()), len(wanted), 0
        self._batch: list[_Target] = []

    async def run(self) -> None:
        workers = [asyncio.create_task(self._work()) for _ in range(min(DOWNLOADS_MAX, self._total))]
        try:
            await asyncio.gather(*workers)
        finally:
            await run_shielded(stop_all(workers))
        await self._commit_batch()

    async def _work(self) -> None:
        for name, entry in self._pending:
            target = _Target(self._files, name)
            try:
                with _restoring(name):
                    await self._download(target, entry, self._on_bytes)
                if not target.is_buffered:
                    await in_thread(partial(_commit, [target]))
            except BaseException:
                await target.discard()
                raise
            self._done += 1
            if self._done % DOWNLOADS_MAX == 1 or self._done == self._total:
                self._report()
            if target.is_buffered:
                self._batch.append(target)
            if len(self._batch) >= BATCH_FILES:
                await self._commit_batch()

    async def _commit_batch(self) -> None:
        batch, self._batch = self._batch, []
        await in_thread(partial(_commit, batch))

    def _on_bytes(self, count: int, _total: int | None) -> None:
        if count > SMALL_BYTES:
            self._report(f", and {count:,} bytes of another")

    def _report(self, detail: str = "") -> None:
        self._progress(self._done / self._total, f"{self._done:,} of {self._total:,} files{detail}")


class _Target:
    """The file of one download. The first `SMALL_BYTES` are buffered, so writing those does not block."""

    def __init__(self, files: WorkspaceFiles, name: str) -> None:
        self.name = name
        self._files = files
        self._buffer = bytearray()
        self._count = 0
        self._file: CountedFile | None = None
        self._ended = False
        # A cancelled download may leave a thread in `write`.
        self._lock = threading.Lock()

    @property
    def is_buffered(self) -> bool:
        return self._file is None

    def open(self) -> CountedFile:
        if self._file is None:
            self._file = CountedFile(self._files, self.name)
        if self._buffer:
            self._file.write(bytes(self._buffer))
            self._buffer.clear()
        return self._file

    def write(self, chunk: bytes) -> None:
        self._count += len(chunk)
        if self._count <= SMALL_BYTES:
            self._buffer += chunk
            return
        with self._lock:
            if not self._ended:
                self.open().write(chunk)

    def commit(self) -> None:
        try:
            self.open().commit()
        finally:
            self._end()

    async def discard(self) -> None:
        if not self._ended:
            _, cancelled = await run_shielded(asyncio.to_thread(self._end))
            if cancelled:
                raise asyncio.CancelledError

    def _end(self) -> None:
        with self._lock:
            self._ended = True
            if self._file is not None:
                self._file.discard()


def _commit(targets: Sequence[_Target], checkpoint: Checkpoint) -> None:
    for target in targets:
        checkpoint()
        with _restoring(target.name):
            target.commit()


@contextlib.contextmanager
def _restoring(name: str) -> Iterator[None]:
    try:
        yield
    except OpFailure as failure:
        text = f"The workspace is incomplete, because {name[:200]!r} cannot be restored. {failure.error.message}"
        raise OpFailure(failure.error.code, text, retryable=failure.error.retryable) from None
