"""Keeps an execution at one open session across processes, through the gateway.

Jobs are created as `exclusive`, which the gateway refuses while the execution has an unfinished job. The engine then
waits for that job and asks again. While a session is open, its engine renews a lease on the job. If the renewals stop,
the next request for the execution cancels the job. A job that nobody waits for does not depend on its lease.

One request renews all leases of an engine. A background thread sends it, because a handler may block the event loop.
"""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Final

from rota.errors import ExecutionBusy, JobNotFound, RotaError
from rota.io import sync_bridge, timeouts
from rota.io.logs.log import get_logger
from rota.runners.client.io.http import GatewayClient
from rota.runners.client.responses import JobView

LEASE_S: Final = 30
"""How long a killed process blocks its execution."""
RENEWALS_PER_LEASE: Final = 6
BLOCKED_WAIT_S: Final = 5
"""The length of one long poll for another process's job. The request after each poll detects an expired lease."""

log = get_logger("rota.engine")


class ExecutionLeases:
    """Creates the exclusive jobs of one engine, and renews their leases.

    Attributes:
        fields: The fields to add to each request that creates a job.
    """

    def __init__(self, client: GatewayClient) -> None:
        self._client = client
        self._lease_s = LEASE_S
        self._job_ids: dict[str, str] = {}
        self._renewing: Future[None] | None = None
        self._warned = False
        self.fields: Final = {"exclusive": True, "engineLeaseSec": self._lease_s}

    async def acquire(self, execution_id: str, create: Callable[[bool], Awaitable[JobView]], wait_s: float) -> JobView:
        """Creates a job once the execution has no other, and renews its lease until `release`.

        Args:
            execution_id: The execution.
            create: Sends the request. Its argument tells whether it was refused before, so that it may be outdated.
            wait_s: How long to wait for the execution's other jobs.

        Raises:
            ExecutionBusy: The execution still has another job after `wait_s`.
        """
        self.release(execution_id)
        job = await self._create_when_free(execution_id, create, wait_s)
        if job.credits:  # those of a local job are empty, and it ends with this process
            self._job_ids[execution_id] = job.job_id
            if self._renewing is None:
                with sync_bridge.running_loop() as loop:
                    self._renewing = asyncio.run_coroutine_threadsafe(self._renew(self._client.clone()), loop)
        elif job.credits is None and not self._warned:
            # The request's conditions are extensions of the protocol, which other gateways ignore.
            self._warned = True
            log.warning("the gateway ignores exclusive sessions and credit limits", job_id=job.job_id)
        return job

    def release(self, execution_id: str) -> None:
        """Stops renewing the lease on the execution's job."""
        self._job_ids.pop(execution_id, None)
        if not self._job_ids:
            self._stop_renewing()

    async def stop(self) -> None:
        """Stops all renewals. Safe to repeat."""
        self._job_ids.clear()
        self._stop_renewing()

    def _stop_renewing(self) -> None:
        renewing, self._renewing = self._renewing, None
        if renewing is not None:
            renewing.cancel()

    async def _create_when_free(
        self, execution_id: str, create: Callable[[bool], Awaitable[JobView]], wait_s: float
    ) -> JobView:
        blocker: str | None = None
        with timeouts.running_clock() as waited_s:
            while True:
                try:
                    return await create(blocker is not None)
                except ExecutionBusy as busy:
                    remaining_s = wait_s - waited_s()
                    if remaining_s <= 0:
                        raise ExecutionBusy(
                            f"The execution {execution_id} has an open session in another process (runner job "
                            f"{busy.job_id}), which did not end within {wait_s:g} s. An execution has one session at a "
                            "time: raise wait_s, or use another execution_id.",
                            job_id=busy.job_id,
                        ) from None
                    if busy.job_id != blocker:
                        log.info("session waits for its execution", execution_id=execution_id, job_id=busy.job_id)
                    blocker = busy.job_id
                with contextlib.suppress(JobNotFound):
                    await self._client.job(blocker, wait_s=math.ceil(min(BLOCKED_WAIT_S, remaining_s)))

    async def _renew(self, client: GatewayClient) -> None:
        """Runs on the background thread's loop, and keeps that loop running."""
        with sync_bridge.running_loop():
            try:
                while True:
                    await asyncio.sleep(self._lease_s / RENEWALS_PER_LEASE)
                    # The sessions' own requests report a gateway that stays unavailable.
                    with contextlib.suppress(RotaError):
                        await client.renew_leases(list(self._job_ids.copy().values()), timeout_s=self._lease_s / 3)
            finally:
                await client.close()
