"""Restores the state in a journal into a fresh workspace."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from msgspec.structs import replace

from rota.errors import OpFailed
from rota.runners import ops
from rota.runners.client.io.channel import SessionChannel, retry_transfer
from rota.runners.client.io.workspace_replay import make_parents, replay
from rota.runners.client.results import invalid_result, kind_of
from rota.runners.client.workspace_ops import batches
from rota.runners.codes import OpCode
from rota.runners.journal.changes import Stored, header_of
from rota.runners.journal.entries import Entry
from rota.runners.journal.folding import obstacles
from rota.runners.journal.io.packing import Group, Packer
from rota.runners.journal.io.state import WorkspaceState
from rota.runners.journal.plan import Plan

REMOVALS_MAX: Final = 100
"""With more deleted paths, it is faster to ask which of them the template has."""
OWNER_MODE: Final = 0o700


async def restore(channel: SessionChannel, state: WorkspaceState) -> int:
    """Opens the journal and restores its state. Returns the number of files restored.

    Raises:
        JournalCorrupt: An entry or a blob is missing or has changed, or the changes of a command are unknown.
        OpFailed: The runner could not restore a file.
    """
    plan = await state.open()
    await _Restore(channel, state, plan).run()
    return plan.file_count


class _Restore:
    def __init__(self, channel: SessionChannel, state: WorkspaceState, plan: Plan) -> None:
        self._channel, self._state, self._journal, self._plan = channel, state, state.journal, plan
        self._packer = Packer(self._apply_pack, self._apply_large)

    async def run(self) -> None:
        plan = self._plan
        await self._delete(plan.deleted)
        unfinished = await self._prepare()
        for path in plan.emptied:
            with _unless_below_a_file():
                await make_parents(self._channel, path)
        for pack in plan.packs:
            await self._apply(self._journal.keys.blob(pack.sequence), pack.sha256 or "", stored=[pack])
        for batch in batches(plan.files):
            await self._hydrate(batch)
        await self._packer.add_stored(self._journal, plan.rest)
        await self._add(reversed(unfinished))

    async def _prepare(self) -> list[Stored]:
        """Removes what commands have deleted, and creates their folders. Returns those that lack their mode."""
        plan, removed = self._plan, self._plan.removed
        if len(removed) > REMOVALS_MAX and (kinds := await self._kinds()) is not None:
            self._state.template = kinds.keys()
            removed = [change for change in removed if change.path.decode(errors="replace") in kinds]
        gone = {change.path for change in removed}
        folders = [replace(one, mode=one.mode | OWNER_MODE) for one in plan.folders if one.path not in gone]
        await self._add(sorted([*removed, *folders, *plan.overwritten], key=lambda change: change.path))
        unfinished = (one for one in plan.folders if one.path in gone or one.mode & OWNER_MODE != OWNER_MODE)
        return sorted(unfinished, key=lambda change: change.path)

    async def _add(self, changes: Iterable[Stored]) -> None:
        for change in changes:
            await self._packer.add([change])
        await self._packer.flush()

    async def _apply_pack(self, _groups: Sequence[Group], _header: bytes, archive: bytes) -> None:
        # The journal's next change replaces this blob.
        await self._apply(self._journal.next_blob_key, (await self._journal.store_blob(archive)).sha256)

    async def _apply_large(self, group: Group, content: AsyncGenerator[bytes]) -> None:
        async def archive() -> AsyncGenerator[bytes]:
            yield header_of(group)
            async for chunk in content:
                yield chunk

        blob = await self._journal.store_stream(archive(), size_hint=len(header_of(group)) + group[0].size)
        await self._apply(self._journal.next_blob_key, blob.sha256)

    async def _apply(self, key: str, sha256: str, *, stored: Sequence[Entry] = ()) -> None:
        channel = self._channel

        async def issue() -> ops.ApplyChangesResult:
            args = ops.ApplyChangesArgs(url=await channel.objects.mint_get(key), sha256=sha256)
            return await channel.transfer("applyChanges", args, ops.ApplyChangesResult)

        try:
            await self._transfer(issue, stored)
        except OpFailed as error:
            if error.code != OpCode.UNSUPPORTED_OP:
                raise
            await replay(channel, self._journal, key)

    async def _hydrate(self, files: Sequence[Entry]) -> None:
        channel = self._channel

        async def issue() -> None:
            manifest = []
            for entry in files:
                assert entry.sha256 is not None, "a write has a digest"
                assert entry.blob_key is not None, "a write has a blob"
                url = await channel.objects.mint_get(entry.blob_key)
                manifest.append(ops.ManifestEntry(path=entry.path, sha256=entry.sha256, url=url))
            reply = await channel.transfer("hydrate", ops.HydrateArgs(manifest=tuple(manifest)), ops.HydrateResult)
            if (count := reply.restored + reply.skipped) != len(files):
                raise invalid_result(f"The runner restored {count:,} files of a workspace instead of {len(files):,}.")

        await self._transfer(issue, files)

    async def _transfer(self, issue: Callable[[], Awaitable[object]], stored: Sequence[Entry]) -> None:
        """Sends an op that downloads the blobs of some entries, and removes what is in its way."""
        try:
            await retry_transfer(issue)
        except OpFailed as error:
            if error.code != OpCode.INVALID_PATH:
                # A runner cannot tell a damaged blob from a damaged download.
                await self._journal.verify(stored)
                raise
            files = (entry.path for entry in self._plan.files)
            await self._delete(obstacles(files, self._plan.paths, await self._kinds() or {}))
            await retry_transfer(issue)

    async def _kinds(self) -> dict[str, str] | None:
        """Returns the kind of each path in the workspace, or None if there are too many."""
        try:
            listing = await self._channel.op("listFiles", ops.ListFilesArgs(), ops.ListFilesResult)
        except OpFailed as error:
            if error.code == OpCode.OUTPUT_TOO_LARGE:
                return None
            raise
        return {entry.path: kind_of(entry) for entry in listing.entries}

    async def _delete(self, paths: Iterable[str]) -> None:
        for path in paths:
            with _unless_below_a_file():
                await self._channel.op("deletePath", ops.PathArgs(path=path), ops.DeletePathResult)


@contextmanager
def _unless_below_a_file() -> Iterator[None]:
    try:
        yield
    except OpFailed as error:
        # The path leads through something that is not a folder in the template, so it does not exist.
        if error.code != OpCode.INVALID_PATH:
            raise
