"""The methods of `Store` that maintain leases."""

from collections.abc import Iterable, Sequence
from datetime import datetime

from rota.model.ids import Holder, JobId
from rota.model.lease import Lease, Renewal
from rota.queue.fleet.liveness import CLOCK_AHEAD_S
from rota.queue.io.store.part import StorePart
from rota.queue.payloads.codec import encode
from rota.queue.progress import step_of, steps_before


class Leases(StorePart):
    """A part of `Store`."""

    async def renew(self, renewals: Iterable[Renewal], *, now: datetime | None = None) -> dict[JobId, bool | None]:
        """Extends leases.

        Returns:
            For each lease that is still valid, whether cancellation of its job was requested. None means that the lease
            was not extended because another transaction has locked the row: try again. Lost leases are omitted.
        """
        ordered = sorted(renewals, key=lambda renewal: renewal.lease)
        rows = await self._sql.fetch(
            "renew.sql",
            ids=[renewal.lease.job_id for renewal in ordered],
            epochs=[renewal.lease.epoch for renewal in ordered],
            lease_s=[renewal.lease_s for renewal in ordered],
            progress=[None if renewal.progress is None else encode(renewal.progress) for renewal in ordered],
            now=now,
            holder=self.holder,
            progress_steps=[step_of(renewal.progress) for renewal in ordered],
            progress_after=[steps_before(renewal.progress) for renewal in ordered],
        )
        return {JobId(row["id"]): row["cancel_asked"] for row in rows}

    async def record_start(self, lease: Lease, *, once: bool = False, solo: bool = False) -> bool:
        """Records that a handler is about to be called, and returns whether it may be.

        Args:
            lease: The job's lease.
            once: The job must never start again, so `release` and `sweep` fail it.
            solo: It is the only suspect that its worker runs, so a crash counts against it.
        """
        return bool(await self._sql.fetch("record_start.sql", lease.job_id, lease.epoch, self.holder, once, solo))

    async def clock(self) -> datetime:
        """Returns the database's current time."""
        row = (await self._sql.fetch("clock.sql"))[0]
        now: datetime = row["now"]
        return now

    async def set_back(self, *, ahead_s: float = CLOCK_AHEAD_S, now: datetime | None = None) -> tuple[int, int]:
        """Repairs timestamps that are more than `ahead_s` seconds in the future because the clock was set back.

        Leases restart from now, jobs that were enqueued without a delay become due, and starts in the future stop
        counting towards rate limits.

        Returns:
            The number of leases restarted and the number of jobs made due.
        """
        row = (await self._sql.fetch("set_back.sql", ahead_s, now))[0]
        return row["leases"], row["due"]

    async def _mark_shutdown(self, holder: Holder, kinds: Sequence[str]) -> None:
        """Spares the running jobs of these kinds a try, in case their worker is killed during its shutdown."""
        await self._sql.fetch("mark_shutdown.sql", holder, kinds)

    async def disown(
        self,
        holder: Holder,
        *,
        known: Sequence[JobId],
        before: datetime | None,
        claims: Sequence[int] = (),
        now: datetime | None = None,
    ) -> int:
        """Gives up, without counting a try, the jobs that `holder` leased in a claim whose response was lost.

        Args:
            holder: The calling process. It must not have a claim in progress.
            known: The jobs whose leases it knows that it holds.
            before: A time that `clock` returned after the lost claim. Later leases are left alone, so the statement is
                harmless however late it arrives. With None, only `claims` applies, and a claim may be in progress.
            claims: The numbers of the refills whose responses were lost.
            now: For tests.

        Returns:
            The number of jobs given up.
        """
        return len(await self._sql.fetch("disown.sql", holder, list(known), before, now, claims))
