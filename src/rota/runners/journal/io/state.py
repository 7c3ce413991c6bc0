"""The state that a workspace must have: its journal, without the commands of the work that has failed.

A command counts while its owner is running, and for good once that has finished.
See docs/adr/0020-workspace-journal.md.
"""

import asyncio
from collections.abc import Collection, Sequence
from functools import partial
from typing import Final

from rota.interfaces.command_owners import Fate, JobRecords, Owner, Owners
from rota.runners.journal.changes import Stored
from rota.runners.journal.commands import Command, left_out, outside_steps, repeated_by
from rota.runners.journal.entries import Manifest, incomplete
from rota.runners.journal.folding import fold
from rota.runners.journal.io.compaction import compact
from rota.runners.journal.io.journal import Journal
from rota.runners.journal.io.manifests import Manifests
from rota.runners.journal.plan import Plan, plan_of

COMPACT_AFTER_BYTES: Final = 256 * 1024 * 1024
COMPACT_AFTER_COMMANDS: Final = 32
"""How much the commands of one block may add before the journal is compacted. The end of a block does that too."""


class WorkspaceState:
    """One block's view of a journal. Call one method at a time, and `open` first.

    Args:
        journal: The journal.
        owners: The owners of its commands.
        records: See `WorkspaceRequest`.
        has_commands: Whether a rebuild needs the changes of commands.

    Attributes:
        is_behind: Whether a command may have made changes that the journal does not account for.
        template: The paths of the template, if a restore has listed them.
    """

    def __init__(
        self,
        journal: Journal,
        owners: Owners,
        *,
        records: JobRecords | None = None,
        has_commands: bool = True,
    ) -> None:
        self.journal = journal
        self.owners = owners
        self.has_commands = has_commands
        self.is_behind = False
        self.template: Collection[str] | None = None
        self._records = records
        self._manifests = Manifests(journal)
        self._running: set[Owner] = set()
        self._ahead: set[Owner] = set()
        self._continued: set[Owner] = set()
        """The earlier runs that did not fail. Their commands outside steps count until this run repeats them."""
        self._repeated: set[int] = set()
        self._is_repeating = False
        self._hidden: set[int] = set()
        """The commands that the workspace lacks, because a replay repeats commands that came before them."""
        self._hides = True
        self._replayed_from = 0
        self._added_bytes = self._added_commands = 0

    @property
    def unknown(self) -> list[Command]:
        """The commands whose changes are unknown, so that the workspace cannot be rebuilt."""
        return [command for command in self.journal.commands.values() if command.unknown is not None]

    async def open(self) -> Plan:
        """Opens the journal, drops the commands that no longer count, and returns how to restore the rest.

        Raises:
            JournalCorrupt: An object is missing or invalid, or the changes of a command are unknown.
            SessionLost: A later try of the job has opened the journal.
        """
        journal = self.journal
        await journal.open()
        if dropped := left_out(journal.commands, await self._unwanted()):
            await journal.record_drop(dropped)
        if self.has_commands and (unknown := self.unknown):
            raise incomplete(unknown[0].name, unknown[0].unknown or "")
        self.is_behind = False
        self._hidden = await self._to_hide() if self._hides else set()
        layers = await self._manifests.layers(one for n, one in journal.commands.items() if n not in self._hidden)
        plan = await asyncio.to_thread(lambda: plan_of(fold(journal.entries, layers), layers, journal.entries))
        await journal.require([*plan.packs, *plan.files])
        return plan

    async def _unwanted(self) -> set[int]:
        """Asks for the fate of every owner, and returns the commands of those that have failed."""
        commands = self.journal.commands.values()
        fates = {owner: await self.owners.fate(owner) for owner in {one.owner for one in commands} if owner}
        self._running = {owner for owner, fate in fates.items() if fate is Fate.RUNNING}
        self._ahead = {owner for owner, fate in fates.items() if fate is Fate.AHEAD}
        failed = {owner for owner, fate in fates.items() if fate is Fate.FAILED}
        if unrecorded := {owner for owner, fate in fates.items() if fate is Fate.UNRECORDED}:
            repeated = () if self._records is None else await self._records.repeated_steps()
            for owner in unrecorded:
                if f"{owner.run}:{owner.step}" in repeated or not await self.journal.has_finished(owner):
                    failed.add(owner)
        cleared = (command.sequence for command in commands if command.owner in unrecorded)
        self._replayed_from = max(cleared, default=0)
        self._continued, self._is_repeating = await self._continued_among(failed), False
        failed -= self._continued
        unwanted = {one.sequence for one in commands if one.owner in failed or one.sequence in self._repeated}
        for command in self.unknown:
            is_repeated = command.sequence < self.journal.restarted_at
            if command.owner is None and (is_repeated or await self.owners.starts_over()):
                unwanted.add(command.sequence)
        return unwanted

    async def _continued_among(self, ended: Collection[Owner]) -> set[Owner]:
        """Returns the runs whose handler has asked to be continued, if their changes are known."""
        runs = {owner for owner in ended if owner.run is not None and owner.step is None}
        runs -= {command.owner for command in self.unknown}
        if not runs or self._records is None:
            return set()
        interrupted = await self._records.interrupted_runs()
        return {owner for owner in runs if owner.run not in interrupted}

    def note_command(self, name: str, owner: Owner) -> None:
        """Notes a command that is about to run. If it repeats one of an earlier run, it must not find its changes."""
        if owner.step is None:
            repeated = repeated_by(name[:200], self.journal.commands.values(), self._continued) - self._repeated
            self._repeated |= repeated
            self._is_repeating |= bool(repeated)

    async def _to_hide(self) -> set[int]:
        """Returns the commands of the finished steps that followed a command which the replay may repeat."""
        self._ahead = {owner for owner in self._ahead if await self.owners.fate(owner) is Fate.AHEAD}
        if not self._ahead or self.owners.current().step is not None:
            return set()
        if not (places := outside_steps(self.journal.entries)):
            return set()
        commands, first = self.journal.commands, places[0]
        return left_out(commands, [n for n, command in commands.items() if n > first and command.owner in self._ahead])

    async def outdated(self, *, for_command: bool) -> str | None:
        """Returns why the workspace must be restored before the caller's next op, if it must."""
        if self._is_repeating:
            return "a command of an earlier run is repeated"
        for owner in list(self._running):
            fate = await self.owners.fate(owner)
            if fate is Fate.FAILED:
                return f"the commands of the step {owner.step!r} are undone"
            if fate is not Fate.RUNNING:
                self._running.remove(owner)
        if not (self._hidden or for_command):
            return None
        hidden = await self._to_hide()
        if hidden == self._hidden:
            return None
        # Showing all steps at once spares a rebuild for each of them.
        self._hides = for_command
        return "the replay needs the files of other steps"

    async def record(self, name: str, owner: Owner, changes: Sequence[Stored], *, unknown: str | None = None) -> None:
        """Appends a command whose content is stored. If this raises, the journal's next `flush` completes it."""
        self._running.add(owner)
        self._added_bytes += sum(change.size for change in changes)
        self._added_commands += 1
        self.owners.before_finish(owner, self.journal.keys.prefix, partial(self.journal.mark_finished, owner))
        self.is_behind = False
        manifest = Manifest(name[:200], owner, unknown and unknown[:500], tuple(sorted(self._hidden)))
        await self._manifests.write(manifest, changes)

    @property
    def should_compact(self) -> bool:
        """Whether so much has been added that compacting should not wait for the end of the block."""
        return self._added_bytes >= COMPACT_AFTER_BYTES or self._added_commands >= COMPACT_AFTER_COMMANDS

    async def compact(self) -> None:
        """Deletes the content that is no longer needed, unless a replay may yet need an earlier state."""
        self._added_bytes = self._added_commands = 0
        await self.journal.flush()
        fates = {owner: await self.owners.fate(owner) for owner in (*self._running, *self._ahead)}
        if self._hidden or Fate.AHEAD in fates.values():
            return
        commands = self.journal.commands.items()
        running = {
            n: one.owner for n, one in commands if one.owner and fates.get(one.owner) not in (None, Fate.FINISHED)
        }
        running |= {n: one.owner for n, one in commands if one.owner is not None and one.owner in self._continued}
        await compact(self.journal, self._manifests, running, replayed_from=self._replayed_from, template=self.template)
