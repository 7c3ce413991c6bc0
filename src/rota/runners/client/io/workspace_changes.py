"""Journals what a command changed, or that this is unknown, before the command's call returns."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from rota.errors import GatewayRefused, OpFailed, SessionError
from rota.interfaces.command_owners import Owner
from rota.interfaces.sessions import Transferred
from rota.io.logs.log import get_logger
from rota.objects.io.cleanup import Cleanup
from rota.objects.store import CONTENT_TYPE
from rota.runners import ops
from rota.runners.client.io.channel import SessionChannel, Upload
from rota.runners.client.io.workspace_files import read_upload
from rota.runners.client.recovery import may_be_loss
from rota.runners.client.results import invalid_result
from rota.runners.codes import OpCode
from rota.runners.journal.changes import (
    ARCHIVE_BYTES_MAX,
    PARTED_ARCHIVE_BYTES_MAX,
    PARTED_HEADER_BYTES_MAX,
    Stored,
    link_groups,
    located,
    read_header,
)
from rota.runners.journal.io.packing import ContentWriter, Reader
from rota.runners.journal.io.state import WorkspaceState

NOT_STARTED: Final = (OpCode.EXEC_NOT_ALLOWED, OpCode.INVALID_ARGS, OpCode.UNSUPPORTED_OP)
"""The errors of a command that has not run."""
CANNOT_SAVE: Final = (OpCode.UNSUPPORTED_OP, OpCode.OUTPUT_TOO_LARGE, OpCode.INVALID_PATH, OpCode.DISK_FULL)
"""The errors of `saveChanges` that running the command again would not avoid."""
UNSUPPORTED: Final = "The runner cannot report changes. Upgrade it, or pass journal_commands=False to do without them."

_Part = tuple[int, ops.SaveChangesResult]
"""The number of a staging key, and what the runner has uploaded there."""
log = get_logger("rota.engine")


@dataclass(frozen=True, slots=True)
class JournalledCommand:
    """One `exec` or `render`. If its outcome cannot be journalled, the next op undoes it with a rebuild."""

    channel: SessionChannel
    state: WorkspaceState
    cleanup: Cleanup
    name: str
    owner: Owner

    async def run[T: (ops.ExecResult, Upload)](self, send: Callable[[], Awaitable[T]]) -> T:
        """Calls `send`, which runs the command, and journals the changes whether it succeeds or fails."""
        if not self.state.has_commands:
            return await send()
        self.state.is_behind = True
        try:
            result = await send()
        except GatewayRefused:
            self.state.is_behind = False
            raise
        except OpFailed as error:
            await self._record_failed(error)
            raise
        if isinstance(result, Upload):
            await self._record(result)
        elif result.changed is None:
            await self._record_unknown(UNSUPPORTED)
        elif result.changed:
            await self._record()
        self.state.is_behind = False
        return result

    async def _record_failed(self, error: OpFailed) -> None:
        code = error.code
        if may_be_loss(error):
            return
        if code not in NOT_STARTED:
            try:
                await self._record(was_refused=code == OpCode.INVALID_PATH)
            except SessionError:
                if code == OpCode.DISK_FULL:
                    return  # the runner may end such a session, and would end the next one too
                raise
        self.state.is_behind = False

    async def _record(self, output: Upload | None = None, *, was_refused: bool = False) -> None:
        if self.state.unknown:
            await self._record_unknown("It builds on changes that are unknown.")
            return
        try:
            first = await self._save(0, output)
        except OpFailed as error:
            if error.code not in CANNOT_SAVE:
                raise
            if error.code != OpCode.UNSUPPORTED_OP:
                await self._record_unknown(str(error))
            elif not was_refused:
                await self._record_unknown(UNSUPPORTED)
            return
        n, saved = first
        if saved.archive is None:
            return
        try:
            rendered = None if output is None or saved.omitted is None else await self._copy(output, saved.omitted)
            if output is not None and saved.omitted is not None and rendered is None:
                await self._record()
            else:
                await self.state.record(self.name, self.owner, await self._copy_archive(first, output, rendered))
        finally:
            await self.cleanup.discard(self.channel.staging_key(n))

    async def _save(self, offset: int, output: Upload | None) -> _Part:
        """Has the runner upload the part of its archive that starts at `offset`."""

        async def save(url: str) -> ops.SaveChangesResult:
            args = ops.SaveChangesArgs(
                put_url=url, max_bytes=ARCHIVE_BYTES_MAX, omit_output=output is not None, offset=offset
            )
            return await self.channel.transfer("saveChanges", args, ops.SaveChangesResult)

        return await self.channel.to_staging(CONTENT_TYPE, save)

    async def _copy(self, output: Upload, path: str) -> Stored | None:
        """Stores a render from its staging object. Returns None if that is invalid, which verification reports."""
        journal = self.state.journal
        try:
            blob = await journal.store_blob(lambda: read_upload(self.channel, output), size_hint=output.claimed.bytes)
        except OpFailed:
            return None
        return Stored(path.encode(), "file", size=blob.bytes, blob=await journal.record_content("file", blob))

    async def _copy_archive(self, first: _Part, output: Upload | None, rendered: Stored | None) -> list[Stored]:
        """Stores the content of the runner's archive, and returns its changes."""
        writer, size = ContentWriter(self.state.journal), first[1].total_bytes
        if not 0 < size <= PARTED_ARCHIVE_BYTES_MAX:
            raise self._invalid(f"its totalBytes must be from 1 to {PARTED_ARCHIVE_BYTES_MAX:,}, but is {size:,}")
        async with aclosing(self._read_archive(first, output)) as chunks:
            reader = Reader(chunks)
            header = await reader.line(PARTED_HEADER_BYTES_MAX)
            try:
                groups = await asyncio.to_thread(lambda: link_groups(located(read_header(header, size), 0, 0)))
            except ValueError as error:
                raise self._invalid(f"{error!s:.300}") from None
            for group in groups:
                if (one := group[0]).kind != "attributes":
                    await writer.add(group, reader)
                elif rendered is not None and one.path == rendered.path:
                    await writer.add([replace(rendered, mode=one.mode, mtime_ns=one.mtime_ns)])
                else:
                    raise self._invalid(f"it omits the content of {one.path[:200]!r}")
            await reader.finish()
        await writer.flush()
        return writer.stored

    async def _read_archive(self, first: _Part, output: Upload | None) -> AsyncGenerator[bytes]:
        """Yields the whole archive. The runner uploads each further part when the previous one has been read."""
        size, offset = first[1].total_bytes, 0
        while offset < size:
            n, saved = await self._save(offset, output) if offset else first
            try:
                if saved.archive is None or saved.total_bytes != size or not 0 < saved.archive.bytes <= size - offset:
                    raise self._invalid("its parts do not add up")
                claimed = Transferred(saved.archive.bytes, saved.archive.sha256.lower())
                part = Upload(n, f"the changes of {self.name}", ARCHIVE_BYTES_MAX, claimed)
                async with aclosing(read_upload(self.channel, part)) as chunks:
                    async for chunk in chunks:
                        yield chunk
            finally:
                if offset:
                    await self.cleanup.discard(self.channel.staging_key(n))
            offset += claimed.bytes

    def _invalid(self, problem: str) -> OpFailed:
        return invalid_result(f"The runner's archive of the changes of {self.name} is invalid: {problem}.")

    async def _record_unknown(self, reason: str) -> None:
        if any((command.name, command.owner) == (self.name, self.owner) for command in self.state.unknown):
            return
        await self.state.record(self.name, self.owner, (), unknown=reason)
        log.warning("workspace cannot be rebuilt", command=self.name, reason=reason, runner_job_id=self.channel.job_id)
