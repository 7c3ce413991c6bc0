"""Measures one fleet, which has a PostgreSQL server to itself."""

import asyncio
import time
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from bench.fleet import usage
from bench.hosted.deployment import Deployment
from bench.report import quantile
from bench.server import Server

JOBS_PER_S: Final = 10
LEAD_IN_S: Final = 1
"""The first jobs of a round do not count, because they reopen connections that closed while the fleet was idle."""
TAIL_S: Final = 0.3
"""The time after a round that does not count as idle."""
CONNECTIONS: Final = "SELECT count(*) - 1 FROM pg_stat_activity WHERE backend_type = 'client backend'"


class Reading(NamedTuple):
    """The monotonic time, and the CPU time that PostgreSQL had used by then."""

    at: float
    cpu_s: float


@dataclass(slots=True)
class Fleet:
    """Running workers, and the start latencies of all their rounds."""

    server: Server
    deployment: Deployment
    workers: int
    latencies_ms: list[float] = field(default_factory=list)
    _idle_since: Reading = field(init=False)

    async def connections(self) -> int:
        """Counts the connections, including any of the sender."""
        return int(await self.server.fetchval(CONNECTIONS))

    def begin_idle(self) -> None:
        """Begins the period from which the next round takes the idle cost."""
        self._idle_since = self._reading()

    async def measure(self, seconds: float, seed: int) -> dict[str, float]:
        """Runs one round."""
        idle_end = self._reading()
        idle_share = (idle_end.cpu_s - self._idle_since.cpu_s) / (idle_end.at - self._idle_since.at)
        await self.deployment.call("arrivals", JOBS_PER_S * LEAD_IN_S, LEAD_IN_S, 0)
        jobs, start = round(JOBS_PER_S * seconds), self._reading()
        latencies_ms = [1000 * wait_s for wait_s in await self.deployment.call("arrivals", jobs, seconds, seed)]
        end = self._reading()
        await asyncio.sleep(TAIL_S)
        self.begin_idle()
        self.latencies_ms += latencies_ms
        return {
            "job_ms": 1000 * (end.cpu_s - start.cpu_s - idle_share * (end.at - start.at)) / jobs,
            "idle_ms": 1000 * idle_share / self.workers,
            "start_p50": quantile(latencies_ms, 0.5),
        }

    def _reading(self) -> Reading:
        tree = usage.trees([self.server.pid])
        return Reading(time.monotonic(), usage.cpu_s(tree))
