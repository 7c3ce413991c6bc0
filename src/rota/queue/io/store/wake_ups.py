"""The methods of `Store` that tell a worker when to claim: its poll and notifications."""

import json
from collections.abc import Collection, Sequence
from datetime import datetime

from rota.model.ids import Holder, JobId
from rota.queue.io.store.claims import cursor_columns
from rota.queue.io.store.part import StorePart
from rota.queue.job import CANCEL_GRACE_S, FullKind, Poll
from rota.queue.limits import Override
lazy from rota.queue.claims.claim_cursor import ClaimCursor


class WakeUps(StorePart):
    """A part of `Store`."""

    async def poll(
        self,
        kinds: Sequence[str],
        *,
        holder: Holder,
        full: Sequence[FullKind] = (),
        grace_s: float = CANCEL_GRACE_S,
        marks: Sequence[ClaimCursor] = (),
        none_expired_s: float | None = None,
        takes: Collection[str] | None = None,
        within_s: float | None = None,
        now: datetime | None = None,
    ) -> Poll:
        """Runs a worker's periodic read-only query: due jobs, expired leases, cancellations and pauses.

        Args:
            kinds: The kinds for which the worker has free slots.
            holder: The worker process.
            full: The kinds without a free slot, for which more urgent waiting jobs are reported.
            grace_s: As for `sweep`.
            marks: Claim cursors, as for `claim`.
            none_expired_s: How many seconds ago a poll found no expired lease. Older index entries are skipped.
            takes: As for `sweep`.
            within_s: Makes `next_due_s` cheap: it ignores the jobs that are due later, and stops at any due job.
            now: For tests.
        """
        (row,) = await self._sql.fetch(
            "poll.sql",
            kinds=list(kinds),
            holder=holder,
            grace_s=grace_s,
            full_kinds=[one.kind for one in full],
            full_lowest=[one.lowest for one in full],
            full_running=[one.running for one in full],
            none_expired_s=none_expired_s,
            takes=None if takes is None else list(takes),
            within_s=within_s,
            now=now,
            queues=self.served.queues,
            guests=self.served.guests,
            **cursor_columns(marks),
        )
        urgent: dict[str, list[int]] = {}
        for kind, priority in zip(row["urgent_kinds"], row["urgent_priorities"], strict=True):
            urgent.setdefault(kind, []).append(priority)
        cancels = tuple(JobId(job_id) for job_id in row["cancels"])
        overrides = {kind: Override.from_dict(values) for kind, values in json.loads(row["overrides"] or "{}").items()}
        return Poll(
            row["next_due_s"],
            row["expired"],
            cancels,
            urgent,
            tuple(row["paused"]),
            row["webhooks"],
            overrides,
            row["conditions_due_s"],
            row["schedule_due_s"],
            row["delayed"],
        )

    async def _place_delayed(self, *, limit: int) -> list[str]:
        """Gives Celery's delayed tasks that are due the place of their send. Returns the kind of each."""
        return [row["kind"] for row in await self._sql.fetch("place_delayed.sql", limit=limit)]

    async def wait(
        self,
        holder: Holder,
        *,
        kinds: Sequence[str],
        seconds: float,
        no_slot: Sequence[str] = (),
        has_jobs: bool = False,
    ) -> int:
        """Registers a worker, so that enqueueing one of `kinds` notifies. Returns the number of registered workers.

        Args:
            no_slot: The kinds for which a notification cannot name it.
            has_jobs: Whether workers that run nothing are named first.
        """
        (row,) = await self._sql.fetch(
            "wait.sql",
            holder=holder,
            kinds=list(kinds),
            seconds=seconds,
            queues=self.served.queues and sorted(self.served.queues),
            no_slot=no_slot,
            has_jobs=has_jobs,
            listens=self.database.target.listens,
        )
        return int(row["workers"])

    async def _may_prefetch(self, holder: Holder) -> bool:
        """Returns whether no other worker has a free slot for the next job of one of this worker's queues."""
        return bool((await self._sql.fetch("may_prefetch.sql", holder, self.served.queues))[0][0])

    async def mute(self, holder: Holder, *, kinds: Collection[str], seconds: float) -> set[str]:
        """Sets the kinds that a registered worker polls for, which notify no worker. Returns those that it has got."""
        return {kind for row in await self._sql.fetch("mute.sql", holder, list(kinds), seconds) for kind in row[0]}

    async def needs_polling(self, holder: Holder, *, kinds: Collection[str]) -> set[str]:
        """Returns the formerly muted kinds that may have an uncommitted job which sends no notification."""
        return {row["kind"] for row in await self._sql.fetch("needs_polling.sql", holder, list(kinds))}

    async def relay(self, holder: Holder, *, kinds: Collection[str]) -> None:
        """Offers the jobs of these kinds to other idle workers, even if the kinds are muted."""
        await self._sql.fetch("relay.sql", holder, list(kinds))

    async def awake(self, holder: Holder) -> None:
        """Removes the registration made by `wait`."""
        await self._sql.fetch("awake.sql", holder)

    async def wake(self, kinds: Collection[str]) -> None:
        """Notifies the idle workers of these kinds, as an enqueue does."""
        await self._sql.fetch("wake.sql", list(kinds), None, None)
