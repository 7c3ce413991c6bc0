"""Applies retention to webhook deliveries, and settles those whose jobs ended without a worker's report."""

from collections.abc import Callable
from functools import partial
from typing import Final
from uuid import UUID

from rota.io.postgres.chunks import Chunks
from rota.io.postgres.statements import Statements
from rota.webhooks.arguments import FIRST_ID
from rota.webhooks.records import DeliveryState

TARGETS_MAX: Final = 1000
"""The most targets in one statement."""
CHUNK: Final = 5000
"""The most deliveries that one statement deletes or checks, which takes some tens of milliseconds."""


def expiring(*, enabled: bool | None, keep_s: float | None) -> dict[DeliveryState, float]:
    """Returns the retention of a target's deliveries by state. `enabled` is None for a target that was removed."""
    if enabled is None:
        return dict.fromkeys(DeliveryState, 0.0)
    if keep_s is None:
        return {}
    return {DeliveryState.DELIVERED: keep_s} | ({DeliveryState.FAILED: keep_s} if enabled else {})


class Housekeeping:
    """The housekeeping of one worker. Any number of workers may run it."""

    def __init__(self, sql: Statements) -> None:
        self._sql = sql
        self._checked_to = (FIRST_ID, FIRST_ID)
        """The target and the pending delivery after which the next round continues to check."""

    async def run(self, is_late: Callable[[], bool] = lambda: False, *, keep_s: float | None) -> None:
        """Runs one round. It deletes all that has expired, and checks one chunk of the pending deliveries."""
        if not (await self._sql.fetch("may_prune.sql"))[0]["allowed"]:
            return
        after, checks = FIRST_ID, True
        chunks = Chunks(size_max=CHUNK, is_late=is_late)
        while targets := await self._sql.fetch("delivery_targets.sql", after, TARGETS_MAX):
            after = targets[-1]["id"]
            checks = checks and await self._settle([target["id"] for target in targets])
            rules = [
                (target["id"], state, state_s)
                for target in targets
                for state, state_s in expiring(enabled=target["enabled"], keep_s=keep_s).items()
            ]
            if rules:
                await chunks.delete(partial(self._prune, rules))
        if checks:
            self._checked_to = (FIRST_ID, FIRST_ID)

    async def _settle(self, targets: list[UUID]) -> bool:
        """Returns whether the pending deliveries of these targets fitted into one chunk."""
        for last in await self._sql.fetch("settle_abandoned.sql", targets, *self._checked_to, CHUNK):
            self._checked_to = (last["target_id"], last["id"])
            return False
        return True

    async def _prune(self, rules: list[tuple[UUID, DeliveryState, float]], limit: int) -> int:
        async with self._sql.database.transaction() as conn:
            if not (await self._sql.fetch("lock_pruning.sql", conn=conn))[0]["locked"]:
                return 0
            (row,) = await self._sql.fetch("prune_deliveries.sql", *zip(*rules, strict=True), limit, conn=conn)
        return int(row["count"])
