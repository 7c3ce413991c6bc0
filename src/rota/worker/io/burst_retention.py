"""Applies retention during a burst, which may end long before the first regular round."""

from collections.abc import Awaitable, Callable, Iterable
from math import inf
from typing import Final

from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.worker.claiming.burst import STALL_S

EXTRA_S: Final = 5.0
"""How long retention may go on deleting after a burst's last job. After that, it deletes only one more chunk of each
kind of row. The search for that chunk is bounded by `STALL_S`.
"""

Round = Callable[[Callable[[], bool]], Awaitable[object]]
"""A round of retention. It receives the function that says whether it is late."""

log = get_logger("rota.worker")


class BurstRetention:
    """Runs each round once, beside the jobs of a burst."""

    def __init__(self, rounds: Iterable[Round]) -> None:
        self._rounds = rounds
        self._is_done = False
        self._jobs_ended_at = inf

    async def run(self) -> None:
        """Runs the rounds. A failure is only logged, because it does not affect the burst's jobs."""
        for one_round in self._rounds:
            try:
                await one_round(self._is_late)
            except Exception as error:
                log.warning("retention failed", error=str(error))
        self._is_done = True

    def lets_burst_end(self, now: float) -> bool:
        """Records that the burst has no jobs left, and returns whether it need not wait for the rounds."""
        self._jobs_ended_at = min(self._jobs_ended_at, now)
        return self._is_done or now - self._jobs_ended_at >= STALL_S

    def _is_late(self) -> bool:
        return lease_clock() - self._jobs_ended_at >= EXTRA_S
