"""The workspace ops that move content: into the workspace and its journal, and out through staging objects."""

import asyncio
import contextlib
import hashlib
from collections.abc import AsyncGenerator
from pathlib import Path

import msgspec

from rota.errors import ObjectNotFound, OpFailed
from rota.interfaces.sessions import Transferred, marked
from rota.objects.io.visibility import require, when_visible
from rota.objects.store import VISIBLE_S
from rota.runners import ops
from rota.runners.client.io.channel import SessionChannel, Upload, content_type_of, no_source
from rota.runners.client.io.keepalive import keepalive
from rota.runners.client.io.source_folder import read_chunks
from rota.runners.client.results import check_stored, invalid_result
from rota.runners.client.workspace_ops import INLINE_BYTES_MAX, canonical, write_args
from rota.runners.codes import OpCode
from rota.runners.journal.io.journal import Journal, measure


async def write(channel: SessionChannel, journal: Journal, name: str, content: bytes) -> Transferred:
    """Writes a file and journals it. Content that is too large for a message is staged from its blob."""
    args = write_args(name, content)
    if args is None:
        return await _stage_blob(channel, journal, name, await journal.store_blob(content))
    written = measure(content)
    reply = await channel.op("writeFile", args, ops.TransferResult)
    check_stored(name, reply, written)
    await journal.record_write(changed_path(name, reply), written, content)
    return marked(written, channel.from_runner)


async def copy(channel: SessionChannel, journal: Journal, name: str, file: Path) -> Transferred:
    """Writes a local file like `write`, without holding a large one in memory."""
    if (size := (await asyncio.to_thread(file.stat)).st_size) <= INLINE_BYTES_MAX:
        return await write(channel, journal, name, await asyncio.to_thread(file.read_bytes))
    blob = await journal.store_blob(lambda: read_chunks(file), size_hint=size)
    return await _stage_blob(channel, journal, name, blob)


def changed_path(name: str, reply: ops.TransferResult | ops.DeletePathResult) -> str:
    """Returns the path to journal. It has no symbolic links, so the entry stays right when a link changes."""
    try:
        return name if reply.resolved_path is None else canonical(reply.resolved_path)
    except OpFailed:
        raise invalid_result(f"The runner resolved {name!r} to an invalid path.") from None


async def stage(
    channel: SessionChannel, journal: Journal, name: str, *, source: str, sha256: str | None, bytes_max: int | None
) -> Transferred:
    """Copies an object into the journal and stages that copy, so that a rebuild does not depend on the source."""
    if (head := await channel.objects.head(source)) is None:
        raise no_source(source)
    _check_size(source, head.size_bytes, bytes_max)
    try:
        copied = await journal.store_blob(lambda: channel.objects.read(source), size_hint=head.size_bytes)
    except ObjectNotFound:
        raise no_source(source) from None
    _check_size(source, copied.bytes, bytes_max)
    if sha256 is not None and sha256.lower() != copied.sha256:
        raise OpFailed(
            f"The object {source!r} has the SHA-256 {copied.sha256}, not {sha256.lower()}.",
            code=OpCode.STAGE_FAILED,
            retryable=False,
        )
    return await _stage_blob(channel, journal, name, copied)


def _check_size(source: str, size: int, bytes_max: int | None) -> None:
    if bytes_max is not None and size > bytes_max:
        raise OpFailed(
            f"The object {source!r} has {size:,} bytes, but bytes_max is {bytes_max:,}.",
            code=OpCode.FILE_TOO_LARGE,
            retryable=False,
        )


async def _stage_blob(channel: SessionChannel, journal: Journal, name: str, blob: Transferred) -> Transferred:
    staged = await channel.stage_op(name, source=journal.next_blob_key, sha256=blob.sha256, bytes_max=blob.bytes)
    check_stored(name, staged, blob)
    await journal.record_write(changed_path(name, staged), blob)
    return marked(blob, channel.from_runner)


async def render(channel: SessionChannel, args: ops.RenderArgs, *, timeout_s: int) -> Upload:
    """Renders into a staging object. If only the upload fails, the rendered file is published with a new URL.

    That happens when a render takes longer than the lifetime of its URL.
    """
    n, url = await channel.staging_url(content_type_of(args.output_name))
    try:
        reply = await channel.op("render", msgspec.structs.replace(args, put_url=url), ops.RenderResult, timeout_s)
    except OpFailed as error:
        if error.code == OpCode.PUBLISH_FAILED and error.retryable:
            with contextlib.suppress(OpFailed):
                return await channel.upload(args.output_name)
        raise
    return Upload(n, args.output_name, channel.output_bytes_max, Transferred(reply.bytes, reply.sha256.lower()))


async def read_upload(channel: SessionChannel, upload: Upload) -> AsyncGenerator[bytes]:
    """Yields a staging object. Raises `OpFailed` instead of ending if it is not the file that the runner reported."""
    key, claimed = channel.staging_key(upload.n), upload.claimed
    mismatch = invalid_result(f"The runner's upload of {upload.name!r} is missing or differs from what it reported.")
    try:
        head = await channel.with_keepalive(when_visible(lambda: require(channel.objects, key), VISIBLE_S))
    except ObjectNotFound:
        raise mismatch from None
    if head.size_bytes != claimed.bytes or head.size_bytes > upload.bytes_max:
        raise mismatch
    digest, size = hashlib.sha256(), 0
    async with contextlib.aclosing(channel.objects.read(key)) as chunks:
        while True:
            with keepalive(channel.keep_alive):
                if (chunk := await anext(chunks, None)) is None:
                    break
            size += len(chunk)
            if size > claimed.bytes:
                raise mismatch
            digest.update(chunk)
            channel.request.moved()
            yield chunk
    if digest.hexdigest() != claimed.sha256:
        raise mismatch
