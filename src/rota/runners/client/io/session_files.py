"""Lists and writes the files of a media session, with the ops that workspaces use for that."""

from rota.errors import OpFailed
from rota.interfaces.sessions import Transferred, WorkspaceEntry, marked
from rota.objects.io.cleanup import Cleanup
from rota.objects.io.visibility import require, when_visible
from rota.objects.store import VISIBLE_S
from rota.runners import ops
from rota.runners.client.io.channel import SessionChannel
from rota.runners.client.results import check_stored, entries_of
from rota.runners.client.workspace_ops import checked, write_args
from rota.runners.codes import OpCode
from rota.runners.journal.io.journal import measure


async def list_files(channel: SessionChannel, path: str, depth: int | None) -> list[WorkspaceEntry]:
    """See `Session.list`."""
    args = checked("listFiles", ops.ListFilesArgs(path=path, depth=depth))
    try:
        reply = await channel.op("listFiles", args, ops.ListFilesResult)
    except OpFailed as error:
        if error.code != OpCode.UNSUPPORTED_OP:
            raise
        # The protocol requires this op only for workspaces. Another runner may have it.
        unsupported = OpFailed(
            "The runner cannot list the files of a media session, because it lacks the optional op listFiles.",
            code=OpCode.UNSUPPORTED_OP,
            retryable=True,
        )
        raise channel.classified(unsupported) from None
    return entries_of(reply, from_runner=channel.from_runner)


async def write(channel: SessionChannel, path: str, content: bytes) -> Transferred:
    """See `Session.write`. Content is staged if it is too large for a message, or if the runner lacks `writeFile`."""
    written = measure(content)
    reply = await _write_inline(channel, path, content)
    if reply is None:
        reply = await channel.with_keepalive(_stage(channel, path, content, written.sha256))
    check_stored(path, reply, written)
    return marked(written, channel.from_runner)


async def _write_inline(channel: SessionChannel, path: str, content: bytes) -> ops.TransferResult | None:
    if "writeFile" in channel.unsupported or (args := write_args(path, content)) is None:
        return None
    try:
        return await channel.op("writeFile", checked("writeFile", args), ops.TransferResult)
    except OpFailed as error:
        if error.code != OpCode.UNSUPPORTED_OP:
            raise
    channel.unsupported.add("writeFile")
    return None


async def _stage(channel: SessionChannel, path: str, content: bytes, sha256: str) -> ops.TransferResult:
    key, cleanup = channel.staging_key(await channel.client.staging(channel.job_id)), Cleanup(channel.objects)
    try:
        await channel.objects.write(key, content)
        await when_visible(lambda: require(channel.objects, key), VISIBLE_S)
        return await channel.download(path, source=key, sha256=sha256, bytes_max=len(content))
    finally:
        await cleanup.discard(key)
        await cleanup.close()
