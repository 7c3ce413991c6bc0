"""Claims the jobs of webhook deliveries target by target, and is their handler.

`rota.webhooks.lanes` decides what to claim. The claim also returns the URL, the secrets, the headers and the body,
which stay in this module: a job's payload has only IDs. A try is logged before its job is completed, so a crash
between the two does not send a successful delivery again.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable
from datetime import datetime
from functools import partial
from http import HTTPStatus
from random import Random
from typing import Final, NamedTuple
from uuid import UUID

import asyncpg
from msgspec import structs

from rota.errors import DatabaseAway, DatabaseError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.statements import Statements
from rota.model.ids import Holder
from rota.model.lease import Lease
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.io.rows import claimed_jobs
from rota.queue.job import ClaimedJob
from rota.queue.outcomes import Cancelled, HandlerOutcome, Retry, Yield
from rota.queue.retry import Exponential
from rota.settings import WEBHOOK_KIND, Settings
from rota.webhooks.addresses import AddressRule
from rota.webhooks.headers import without_values
from rota.webhooks.io.dialer import Dialer
from rota.webhooks.io.lane_task import LaneTask, Outcome
from rota.webhooks.io.sender import Sender
from rota.webhooks.io.try_log import Entry, TryLog
from rota.webhooks.lanes import DEPTH_MAX, Lane, Lanes, Share
from rota.webhooks.records import TEST_EVENT, DeliveryState
from rota.webhooks.responses import INTERRUPTED, Response
from rota.worker.handlers.handler import make_handler
from rota.worker.io.execution.ctx.context import Context

LIST_MAX: Final = 1000
"""The most targets in one listing of those with due deliveries."""
LIST_EVERY_S: Final = (0.02, 1.0)
"""The bounds of the interval between listings. Within them, listing takes at most a tenth of the time."""
REFUSED_WAIT_S: Final = 30.0
"""How long claims pause after the database has rejected one, usually because the role lacks the grants."""
JOB_COLUMNS: Final = 13
"""The number of columns of claim_deliveries.sql that describe the job."""

log = get_logger("rota.webhooks")


class Claimed(NamedTuple):
    """A claimed delivery: the other columns of claim_deliveries.sql, and when the claim was sent."""

    target: str
    started_at: datetime
    id: UUID
    state: str
    event_id: UUID
    event_type: str
    body: str
    url: str
    enabled: bool
    keys: list[bytes]
    header_names: list[str]
    header_values: list[str] | None
    is_paced: bool
    is_probe: bool
    claimed_at: float

    @property
    def exists(self) -> bool:
        """Whether the delivery and its target were found. If not, most fields are None."""
        return bool(self.body and self.url)

    @property
    def is_sendable(self) -> bool:
        """Whether a request should be sent."""
        return self.exists and self.state != DeliveryState.DELIVERED and (self.enabled or self.event_type == TEST_EVENT)


class Deliverer:
    """The webhook deliveries of one worker.

    Args:
        sql: The webhook statements, on the worker's pool.
        settings: The app's settings.
        limit: The most requests at once.
        holder: The worker's holder name.
        wake: Makes the worker call `claim`.

    Attributes:
        handler: The handler of the kind.
    """

    def __init__(
        self, sql: Statements, settings: Settings, *, limit: int, holder: Holder, wake: Callable[[], None]
    ) -> None:
        self._kind = KindSettings(
            WEBHOOK_KIND,
            # The lanes limit the requests. This bounds the jobs in them, and as many again that wait for the log.
            limit=2 * limit * DEPTH_MAX,
            lease_s=2 * settings.webhook_timeout_s + 5,
            heartbeat_s=1,
            max_tries=settings.webhook_max_tries,
            retry=Exponential(first_s=settings.webhook_retry_base_s),
        )
        self.handler = make_handler(self._deliver, kind=self._kind)
        self._sql = sql
        self._holder = holder
        self._wake = wake
        self._random = Random()  # noqa: S311 - jitter
        self._lanes = Lanes(limit, lease_s=self._kind.lease_s)
        dialer = Dialer(
            AddressRule.of(settings.webhook_allow_private),
            proxy=settings.webhook_proxy,
            proxy_resolves=settings.webhook_proxy_resolves,
        )
        self._sender = Sender(dialer, timeout_s=settings.webhook_timeout_s)
        self._log = TryLog(sql, settings, random=self._random)
        self._unstarted: dict[Lease, tuple[Claimed, LaneTask]] = {}
        """The claimed deliveries whose handler has not been called yet."""
        self._lists_at = 0.0
        self._listed_to: str | None = None
        self._listing_timer: asyncio.TimerHandle | None = None
        self._pace_timer: asyncio.TimerHandle | None = None
        self._paused_until = 0.0

    async def close(self) -> None:
        """Writes the remaining tries and closes the connections."""
        for timer in (self._listing_timer, self._pace_timer):
            if timer is not None:
                timer.cancel()
        await self._log.close()
        await self._sender.close()

    # Claiming

    async def claim(self, free: int) -> list[ClaimedJob]:
        """Claims deliveries for the free lanes, at most `free` in all."""
        now = lease_clock()
        if self._lanes.free(now) <= 0 or now < self._paused_until:
            return []
        try:
            await self._list_due(now)
            shares = self._lanes.plan(now, jobs_max=free)
            return await self._claim(shares) if shares else []
        except DatabaseAway:
            raise
        except (DatabaseError, asyncpg.exceptions.PostgresError) as error:
            # The worker's other kinds share the claim loop, and must not fail with this one.
            self._paused_until = now + REFUSED_WAIT_S
            log.error("webhook deliveries cannot be claimed", error=str(error))
            return []

    async def _list_due(self, now: float) -> None:
        """Finds the targets with due deliveries, or schedules that if it was done a moment ago."""
        if now >= self._lists_at:
            due = await self._sql.fetch("due_targets.sql", self._listed_to, LIST_MAX)
            waits_s = {row["target"]: row["wait_s"] or 0.0 for row in due}
            self._lanes.add_due(target for target, wait_s in waits_s.items() if wait_s <= 0)
            if wait_s := min((wait_s for wait_s in waits_s.values() if wait_s > 0), default=None):
                self._wake_after(wait_s)
            shortest_s, longest_s = LIST_EVERY_S
            self._lists_at = now + min(max(shortest_s, 10 * (lease_clock() - now)), longest_s)
            self._listed_to = due[-1]["target"] if len(due) == LIST_MAX else None
            if self._listed_to is None:
                return
        if self._listing_timer is None:
            self._listing_timer = asyncio.get_running_loop().call_later(self._lists_at - now, self._list_again)

    def _wake_after(self, wait_s: float) -> None:
        """Claims again when the first backoff or rate lets a delivery start. The next poll could be much later."""
        if self._pace_timer is not None:
            self._pace_timer.cancel()
        self._pace_timer = asyncio.get_running_loop().call_later(wait_s, self._wake)

    def _list_again(self) -> None:
        self._listing_timer, self._lists_at = None, 0.0
        self._wake()

    async def _claim(self, shares: list[Share]) -> list[ClaimedJob]:
        claimed_at = lease_clock()
        rows = await self._sql.fetch(
            "claim_deliveries.sql",
            targets=[share.target for share in shares],
            target_ids=[_as_id(share.target) for share in shares],
            most=[share.jobs for share in shares],
            lease_s=self._kind.lease_s,
            max_tries=self._kind.max_tries,
            holder=self._holder,
            lost_error=INTERRUPTED,
            lanes=[share.lanes for share in shares],
        )
        now = lease_clock()
        # A job that was cancelled or requeued before it started has left its entry behind.
        self._unstarted = {
            lease: entry
            for lease, entry in self._unstarted.items()
            if now - entry[1].lane.opened_at < self._kind.lease_s
        }
        deliveries = {row[0]: Claimed._make((*row[JOB_COLUMNS:], claimed_at)) for row in rows}
        jobs = claimed_jobs(row[:JOB_COLUMNS] for row in rows)
        by_target: defaultdict[str, list[Lease]] = defaultdict(list)
        for job in jobs:
            by_target[deliveries[job.id].target].append(job.lease)
        for share in shares:
            leases = by_target[share.target]
            lanes = [LaneTask(lane, self._leave) for lane in self._lanes.open(share, len(leases), now)]
            for number, lease in enumerate(leases):
                self._unstarted[lease] = (deliveries[lease.job_id], lanes[number % len(lanes)])
        # The next listing tells when a paced target may have more.
        if self._lanes.plan(now, jobs_max=1) or any(delivery.is_paced for delivery in deliveries.values()):
            self._wake()
        return jobs

    # Running

    async def _deliver(self, ctx: Context) -> HandlerOutcome | None:
        job = ctx.job
        delivery, lane_task = self._unstarted.pop(job.lease)
        if not delivery.is_sendable:
            self._leave(lane_task.lane)
            return await self._skip(job, delivery)
        outcome = lane_task.add(partial(self._send, job, delivery))
        try:
            response = await outcome
        except BaseException:
            if lane_task.withdraw(outcome):
                self._log.add(_entry(job, delivery, DeliveryState.PENDING, Response(None, INTERRUPTED)))
            raise
        if response is None:
            return Yield()
        if delivery.is_probe:
            self._wake()
        if response.error is None:
            return None
        if response.status == HTTPStatus.GONE:
            # The target is off by now, so the next claim holds the delivery.
            return Retry(0, response.error)
        wait_s = max(self._kind.retry.wait_s(job.tries, random=self._random), response.retry_after_s)
        return Retry(wait_s, response.error)

    async def _send(self, job: ClaimedJob, delivery: Claimed, outcome: Outcome) -> None:
        if not delivery.is_probe and self._lanes.has_failed_since(delivery.target, delivery.claimed_at):
            outcome.set_result(None)
            return
        headers = (
            dict(zip(delivery.header_names, delivery.header_values, strict=True)) if delivery.header_values else {}
        )
        began = lease_clock()
        response = await self._sender.post(
            delivery.url,
            event_id=str(delivery.event_id),
            body=delivery.body.encode(),
            keys=delivery.keys,
            headers=headers,
        )
        took_s = lease_clock() - began
        self._lanes.answered(delivery.target, took_s)
        if response.error is None:
            state = DeliveryState.DELIVERED
        else:
            state = DeliveryState.FAILED if job.tries >= job.max_tries else DeliveryState.PENDING
            response = structs.replace(response, text=response.text and without_values(response.text, headers.values()))
            self._lanes.failed(delivery.target)
            outcome.add_done_callback(lambda _: self._logged_failure(delivery.target))
        self._log.add(_entry(job, delivery, state, response, took_s), outcome)

    def _logged_failure(self, target: str) -> None:
        self._lanes.logged(target, lease_clock())
        self._wake()

    async def _skip(self, job: ClaimedJob, delivery: Claimed) -> HandlerOutcome | None:
        if delivery.state == DeliveryState.DELIVERED:
            return None
        if not delivery.exists:
            return Cancelled("The webhook delivery was replayed by another job, or it or its target was removed")
        written: Outcome = asyncio.get_running_loop().create_future()
        self._log.add(_entry(job, delivery, DeliveryState.HELD, Response(None)), written)
        await written
        return Cancelled("The webhook target is off. The delivery is kept, and can be replayed")

    def _leave(self, lane: Lane) -> None:
        if self._lanes.leave(lane):
            self._wake()


def _entry(
    job: ClaimedJob, delivery: Claimed, state: DeliveryState, response: Response, took_s: float | None = None
) -> Entry:
    return Entry(delivery.id, job.id, delivery.target, delivery.started_at, state, took_s, response)


def _as_id(target: str) -> UUID | None:
    """Returns None for the target of a job that was enqueued by hand with another payload."""
    try:
        return UUID(target) if str(UUID(target)) == target else None
    except ValueError:
        return None
