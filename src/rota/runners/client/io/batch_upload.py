"""Uploads many files of a session to staging keys: in parallel through `publishFiles`, or else one `publish` each.

Every attempt at a file gets a new staging key, and only the files that have failed are attempted again.
"""

import asyncio
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import msgspec

from rota.errors import OpFailed
from rota.objects.io.cleanup import Cleanup
from rota.objects.io.outage import Outage
from rota.objects.store import ObjectStore
from rota.runners import ops
from rota.runners.client.io.http import GatewayClient
from rota.runners.client.recovery import is_store_outage
from rota.runners.client.responses import ChecksumRequired, op_error
from rota.runners.client.results import invalid_result
from rota.runners.codes import OpCode
from rota.runners.inline import CONTENT_BYTES_MAX
from rota.runners.messages import Part

SIGNINGS_MAX: Final = 50
"""How many URLs are signed before other tasks get to run. One takes up to a millisecond."""


@dataclass(slots=True)
class BatchFile:
    """One file of a batch.

    Attributes:
        n: The staging number of its latest attempt.
        claimed: The size and digest that the runner reported, once it has uploaded the file.
        content_md5: The checksum that its next URL must sign.
    """

    path: str
    content_type: str
    bytes_max: int
    n: int = -1
    claimed: ops.TransferResult | None = None
    content_md5: str | None = None
    failures: int = 0


class _Channel(Protocol):
    """The part of `SessionChannel` that an upload uses."""

    client: GatewayClient
    objects: ObjectStore
    job_id: str
    unsupported: set[str]

    async def transfer[P: Part](self, op: str, args: Part, result: type[P]) -> P: ...
    def classified(self, error: OpFailed) -> OpFailed: ...
    def staging_key(self, n: int) -> str: ...


class BatchUpload:
    """One call of `SessionChannel.upload_all`. `tries_max` limits the attempts at each file, except in an outage."""

    def __init__(self, channel: _Channel, files: Sequence[BatchFile], *, tries_max: int) -> None:
        self._channel, self._tries_max = channel, tries_max
        self._pending = deque(files)
        self._maybe_staged: set[int] = set()
        self._outage_error: OpFailed | None = None

    async def run(self) -> None:
        """Sets `n` and `claimed` of every file. If that fails, deletes all that has been staged."""
        outage = Outage()
        try:
            while self._pending:
                pending_before = len(self._pending)
                await (self._send_one() if "publishFiles" in self._channel.unsupported else self._send_batch())
                if len(self._pending) < pending_before:
                    outage = Outage()
                if self._outage_error is not None:
                    await outage.back_off(self._outage_error)
                    self._outage_error = None
        except Exception:
            # After a cancellation the op may still be uploading, so the sweep of old staging objects deletes its files.
            await self._discard()
            raise

    async def _send_batch(self) -> None:
        files, requests = await self._next_batch()
        self._maybe_staged.update(file.n for file in files)
        try:
            reply = await self._channel.transfer(
                "publishFiles", ops.PublishFilesArgs(files=tuple(requests)), ops.PublishFilesResult
            )
        except OpFailed as error:
            if error.code == OpCode.UNSUPPORTED_OP:
                self._channel.unsupported.add("publishFiles")
                self._maybe_staged.difference_update(file.n for file in files)
            else:
                self._note_failure(files[0], error)
        else:
            if len(reply.files) != len(files) or all(outcome == ops.FileOutcome() for outcome in reply.files):
                raise invalid_result("The runner's result of publishFiles does not match the files that were sent.")
            for file, outcome in zip(files, reply.files, strict=True):
                if outcome.error is not None:
                    self._note_failure(file, self._channel.classified(op_error("publish", outcome.error)))
                elif outcome.result is None:
                    self._maybe_staged.discard(file.n)
                else:
                    file.claimed = outcome.result
        self._pending.extendleft(file for file in reversed(files) if file.claimed is None)

    async def _next_batch(self) -> tuple[list[BatchFile], list[ops.PublishArgs]]:
        """Takes as many of the pending files as fit into one message."""
        channel, files, requests, room = self._channel, list[BatchFile](), [], CONTENT_BYTES_MAX
        for n in await channel.client.staging_numbers(channel.job_id, min(len(self._pending), ops.BATCH_FILES_MAX)):
            request = await self._request(self._pending[0], n)
            room -= len(msgspec.json.encode(request)) + 1
            if room < 0 and files:
                break
            files.append(self._pending.popleft())
            requests.append(request)
            if len(files) % SIGNINGS_MAX == 0:
                await asyncio.sleep(0)
        return files, requests

    async def _send_one(self) -> None:
        file = self._pending[0]
        request = await self._request(file, await self._channel.client.staging(self._channel.job_id))
        self._maybe_staged.add(file.n)
        try:
            file.claimed = await self._channel.transfer("publish", request, ops.TransferResult)
        except OpFailed as error:
            self._note_failure(file, error)
        else:
            self._pending.popleft()

    async def _request(self, file: BatchFile, n: int) -> ops.PublishArgs:
        file.n = n
        url = await self._channel.objects.mint_put(
            self._channel.staging_key(n), content_type=file.content_type, content_md5=file.content_md5
        )
        return ops.PublishArgs(path=file.path, put_url=url, max_bytes=file.bytes_max, content_type=file.content_type)

    def _note_failure(self, file: BatchFile, error: OpFailed) -> None:
        """Raises the error unless the file may be attempted again."""
        error.add_note(f"The upload stopped at {file.path!r}.")
        if is_store_outage(error):
            self._outage_error = error
            return
        file.failures += 1
        if not error.retryable or file.failures >= self._tries_max:
            raise error
        if isinstance(error, ChecksumRequired):
            file.content_md5 = error.content_md5

    async def _discard(self) -> None:
        if self._maybe_staged:
            cleanup = Cleanup(self._channel.objects)
            try:
                await cleanup.discard(*map(self._channel.staging_key, sorted(self._maybe_staged)))
            finally:
                await cleanup.close()
