"""Journals what a command changed, or that this is unknown, before the command's call returns."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import dataclass
from typing import Final, TypeVar

from rota.errors import GatewayRefused, OpFailed, SessionError
from rota.interfaces.sessions import Transferred
from rota.io.logs.log import get_logger
from rota.objects.io.cleanup import Cleanup
from rota.objects.store import CONTENT_TYPE
from rota.runners import ops
from rota.runners.client.io.channel import SessionChannel, Upload
from rota.runners.client.io.workspace_files import read_upload
from rota.runners.client.recovery import may_be_loss
from rota.runners.client.results import invalid_result
from rota.runners.client.workspace_ops import canonical
from rota.runners.codes import OpCode
from rota.runners.journal.changes import ARCHIVE_BYTES_MAX, HEADER_BYTES_MAX, read_header
from rota.runners.journal.io.journal import Journal

NOT_STARTED: Final = (OpCode.EXEC_NOT_ALLOWED, OpCode.INVALID_ARGS, OpCode.UNSUPPORTED_OP)
"""The errors of a command that has not run."""
CANNOT_SAVE: Final = (OpCode.UNSUPPORTED_OP, OpCode.OUTPUT_TOO_LARGE, OpCode.INVALID_PATH, OpCode.DISK_FULL)
"""The errors of `saveChanges` that running the command again would not avoid."""
UNSUPPORTED: Final = "The runner cannot report changes. Upgrade it, or pass journal_commands=False to do without them."

T = TypeVar("T", ops.ExecResult, Upload)
log = get_logger("rota.engine")


@dataclass(frozen=True, slots=True)
class JournalledCommand:
    """One `exec` or `render`. If its outcome cannot be journalled, the next op undoes it with a rebuild."""

    channel: SessionChannel
    journal: Journal
    cleanup: Cleanup
    name: str

    async def run(self, send: Callable[[], Awaitable[T]]) -> T:
        """Calls `send`, which runs the command, and journals the changes whether it succeeds or fails."""
        if not self.journal.has_commands:
            return await send()
        self.journal.is_behind = True
        try:
            result = await send()
        except GatewayRefused:
            self.journal.is_behind = False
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
        await self.journal.end_command(self.name)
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
            await self.journal.end_command(self.name)
        self.journal.is_behind = False

    async def _record(self, output: Upload | None = None, *, was_refused: bool = False) -> None:
        if self.journal.unknown:
            await self._record_unknown("It builds on changes that are unknown.")
            return
        try:
            n, saved = await self.channel.to_staging(CONTENT_TYPE, lambda url: self._save(url, output))
        except OpFailed as error:
            if error.code not in CANNOT_SAVE:
                raise
            if error.code != OpCode.UNSUPPORTED_OP:
                await self._record_unknown(str(error))
            elif not was_refused:
                await self._record_unknown(UNSUPPORTED)
            return
        if saved.archive is None:
            return
        try:
            if output is not None and saved.omitted is not None and not await self._copy(output, saved.omitted):
                await self._record()
            else:
                claimed = Transferred(saved.archive.bytes, saved.archive.sha256.lower())
                await self._copy_archive(Upload(n, f"the changes of {self.name}", ARCHIVE_BYTES_MAX, claimed))
        finally:
            await self.cleanup.discard(self.channel.staging_key(n))

    async def _save(self, url: str, output: Upload | None) -> ops.SaveChangesResult:
        args = ops.SaveChangesArgs(put_url=url, max_bytes=ARCHIVE_BYTES_MAX, omit_output=output is not None)
        return await self.channel.transfer("saveChanges", args, ops.SaveChangesResult)

    async def _copy(self, output: Upload, path: str) -> bool:
        """Journals a render from its staging object. Returns false if that is invalid, which verification reports."""
        try:
            name, size = canonical(path), output.claimed.bytes
            blob = await self.journal.store_blob(lambda: read_upload(self.channel, output), size_hint=size)
        except OpFailed:
            return False
        await self.journal.record_write(name, blob)
        return True

    async def _copy_archive(self, archive: Upload) -> None:
        start = bytearray()

        async def read() -> AsyncGenerator[bytes, None]:
            start.clear()
            async with contextlib.aclosing(read_upload(self.channel, archive)) as chunks:
                async for chunk in chunks:
                    start.extend(chunk[: HEADER_BYTES_MAX - len(start)])
                    yield chunk

        blob = await self.journal.store_blob(read, size_hint=min(archive.claimed.bytes, ARCHIVE_BYTES_MAX))
        try:
            await asyncio.to_thread(read_header, bytes(start), blob.bytes)
        except ValueError as error:
            raise invalid_result(f"The runner's archive of {archive.name} is invalid: {error!s:.300}.") from None
        await self.journal.record_command(self.name, blob)

    async def _record_unknown(self, reason: str) -> None:
        if any(entry.command == self.name for entry in self.journal.unknown):
            return
        await self.journal.record_unknown(self.name, reason)
        log.warning("workspace cannot be rebuilt", command=self.name, reason=reason, runner_job_id=self.channel.job_id)
