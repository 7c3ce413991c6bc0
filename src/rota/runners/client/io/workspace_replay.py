"""Unpacks an archive of changes with the protocol's basic ops, for a runner that lacks `applyChanges`."""

import stat
from contextlib import aclosing

from rota.errors import OpFailed
from rota.runners import ops
from rota.runners.client.io.channel import SessionChannel
from rota.runners.client.results import check_stored, kind_of
from rota.runners.codes import OpCode
from rota.runners.journal.changes import HEADER_BYTES_MAX, Change, read_header
from rota.runners.journal.io.journal import Journal
from rota.runners.journal.io.packing import Reader
from rota.runners.journal.plan import text_of


async def replay(channel: SessionChannel, journal: Journal, key: str) -> None:
    """Unpacks an archive that a `Packer` has made. Raises `OpFailed` for a change that the basic ops cannot make."""
    async with aclosing(channel.objects.read(key)) as chunks:
        reader = Reader(chunks)
        changes = read_header(await reader.line(HEADER_BYTES_MAX), None)
        names = [_name_of(change) for change in changes]
        contents = [await reader.read(change.size) for change in changes]
    listing = await channel.op("listFiles", ops.ListFilesArgs(), ops.ListFilesResult)
    kinds = {found.path: kind_of(found) for found in listing.entries}
    for name, change, content in zip(names, changes, contents, strict=True):
        if change.kind == "attributes" or (change.kind == "dir" and kinds.get(name) == "directory"):
            continue
        if name in kinds or change.kind == "delete":
            await channel.op("deletePath", ops.PathArgs(path=name), ops.DeletePathResult)
        if change.kind == "dir":
            await make_parents(channel, f"{name}/x")
        elif change.kind == "file":
            await _write(channel, journal, name, content)


async def make_parents(channel: SessionChannel, name: str) -> None:
    """Creates the folders above a path that does not exist. The protocol has no op for that."""
    await channel.op("writeFile", ops.WriteFileArgs(path=name, content="", encoding="utf8"), ops.TransferResult)
    await channel.op("deletePath", ops.PathArgs(path=name), ops.DeletePathResult)


async def _write(channel: SessionChannel, journal: Journal, name: str, content: bytes) -> None:
    # The gateway would refuse inline content that resembles a secret. The next change replaces this blob.
    blob = await journal.store_blob(content)
    staged = await channel.stage(name, source=journal.next_blob_key, sha256=blob.sha256, bytes_max=max(blob.bytes, 1))
    check_stored(name, staged, blob)


def _name_of(change: Change) -> str:
    is_plain_file = change.kind in ("file", "attributes") and change.mode & stat.S_IRWXU == stat.S_IRUSR | stat.S_IWUSR
    if (is_plain_file or change.kind in ("dir", "delete")) and (name := text_of(change.path)) is not None:
        return name
    raise OpFailed(
        f"This runner cannot restore {change.path.decode(errors='replace')[:200]!r}, which a command made: it "
        "is a link, or has a special mode or name. Upgrade the runner.",
        code=OpCode.UNSUPPORTED_OP,
        retryable=True,
    )
