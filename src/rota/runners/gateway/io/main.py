"""Wires up one gateway replica: the state machine, the database, the server and the periodic tasks.

The periodic tasks poll for queued jobs, cancellations and revocations in case a notification was lost, reap expired
jobs, delete old rows, and register the replica. Any number of replicas can run them concurrently, because their writes
are fenced by lease epochs. Behind a pooler, a replica without a LISTEN connection polls more, and more often.
See docs/operations/gateways.md.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from random import Random, SystemRandom
from typing import Final

import msgspec
from starlette.routing import BaseRoute

from rota.errors import DatabaseAway, ObjectError, SettingsError
from rota.io.cancellation import cancel_and_wait
from rota.io.health.database import DatabaseHealth
from rota.io.health.housekeeping import HousekeepingFailures
from rota.io.health.state import DRAINING
from rota.io.logs.log import get_logger
from rota.io.net.server import ListenAddress, is_loopback
from rota.io.net.tls import trusted_gateways
from rota.io.postgres.database import STANDBY, Database, Target
from rota.io.postgres.listener import Listener
from rota.io.postgres.migrate import complete_grants
from rota.retention.periods import CONFIRM_EVERY_S, given_s
from rota.runners.gateway.core import events
from rota.runners.gateway.core.admission import Rules
from rota.runners.gateway.core.machine import Gateway
from rota.runners.gateway.io.device_api import DeviceApi
from rota.runners.gateway.io.devices import Devices
from rota.runners.gateway.io.driver import GatewayDriver
from rota.runners.gateway.io.internal_api import InternalApi
from rota.runners.gateway.io.metrics import GatewayMetrics
from rota.runners.gateway.io.polling import Poller
from rota.runners.gateway.io.retention import Retention
from rota.runners.gateway.io.server import GatewayServer
from rota.runners.gateway.io.store import RunnerStore
from rota.runners.gateway.io.usage import RECORDED_MAX, UsageRecorder
from rota.runners.gateway.io.waiters import Waiters
from rota.runners.gateway.runner_url import runner_url
from rota.runners.gateway.usage import rates_of
from rota.runners.journal.io.from_settings import journal_store_of
from rota.runners.journal.io.sweep import JournalSweeper
from rota.runners.matching import needs_of
from rota.runners.records import QueuedGroup
from rota.runners.token import TokenKeys
from rota.settings import Settings, secrets_of

POLL_S: Final = 1.0
"""The interval between polls for queued jobs and cancellations, and so the delay after a lost notification."""
FAST_POLL_S: Final = 0.2
"""Without notifications, the interval between polls for queued jobs, cancellations and the jobs that engines await."""
REAP_S: Final = 10.0
"""The reaper's interval, as the protocol specifies it."""
TIDY_S: Final = 60.0
DAY_S: Final = 86_400.0
REVOCATION_CHECK_S: Final = 30.0
"""The interval between checks for revoked runners. The protocol requires at least one per minute."""
LOOPBACK_NAMES: Final = ("localhost", "127.0.0.1", "::1")
WILDCARD_HOSTS: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - compared with, not bound
DATABASE_SIZE: Final = 8

log = get_logger("rota.gateway")


@dataclass(frozen=True, slots=True)
class Pace:
    """The intervals of a replica's periodic tasks, in seconds. Tests shorten them."""

    poll_s: float = POLL_S
    reap_s: float = REAP_S
    tidy_s: float = TIDY_S
    revocation_check_s: float = REVOCATION_CHECK_S
    fast_poll_s: float = FAST_POLL_S


class Replica:
    """One gateway replica, as run by `rota gateway`.

    Args:
        settings: The `gateway_*` and `credits_*` settings, the retention and the metrics token are used.
        target: The database.
        instance: The replica's name, unique to this start of the process.
        pace: The intervals of the periodic tasks.
        more: Additional routes to serve.
        clock: A monotonic clock for connection and job timeouts. Defaults to the event loop's.

    Raises:
        SettingsError: There is no token key, or the replica would listen beyond loopback without configured names.
    """

    def __init__(
        self,
        settings: Settings,
        target: Target,
        *,
        instance: str,
        pace: Pace | None = None,
        more: Sequence[BaseRoute] = (),
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._settings = settings
        self._target = target
        self._pace = pace or Pace()
        self._more = more
        self._clock = clock
        self._names = names_of(settings)
        self._keys = keys_of(settings)
        self._tls = trusted_gateways(settings.gateway_ca)
        self._rules = Rules(
            instance, settings.gateway_min_agent, settings.gateway_hellos_per_s, settings.gateway_allow_bubblewrap
        )
        self._database = Database(target, size=DATABASE_SIZE)
        self._failures = HousekeepingFailures()
        self._tasks: list[asyncio.Task[None]] = []
        self._server: GatewayServer | None = None
        self._health = DatabaseHealth()
        self._stopping = False
        self._outage_logged = False

    @property
    def server(self) -> GatewayServer:
        """The server. Only available while the replica is started."""
        assert self._server is not None, "the gateway is not started"
        return self._server

    @property
    def driver(self) -> GatewayDriver:
        """The driver. Only available while the replica is started."""
        return self.server.driver

    async def start(self) -> None:
        """Connects to the database and starts listening.

        Raises:
            DatabaseAway: The database is unavailable.
            SchemaError: The schema is missing.
            SettingsError: The address or the certificate cannot be used.
        """
        await self._database.start()
        try:
            await self._start()
        except BaseException:
            await self._database.stop()
            raise

    async def _start(self) -> None:
        settings = self._settings
        store, devices = RunnerStore(self._database), Devices(self._database)
        self._stopping = False
        with self._health.watching():
            async with self._database.acquire() as conn:
                await complete_grants(conn, self._database.target.schema)
            await store.depth()  # fails on a missing schema before any runner connects
        gateway = Gateway(self._rules, self._keys, SystemRandom())
        driver = GatewayDriver(gateway, store, devices, org_cap=settings.gateway_org_slots, clock=self._clock)
        self._metrics = GatewayMetrics(gateway.registry)
        self._waiters = Waiters(store)
        api = InternalApi(
            driver,
            self._waiters,
            token=settings.gateway_token,
            buffer=settings.gateway_buffer_slots,
            secrets=secrets_of(settings),
            tls=self._tls,
            rates=rates_of(settings),
        )
        listen_address = ListenAddress(
            settings.gateway_host, settings.gateway_port, settings.gateway_cert, settings.gateway_cert_key
        )
        device_api = DeviceApi(devices, names=self._names)
        server = GatewayServer(
            driver,
            api,
            self._metrics,
            listen_address,
            names=self._names,
            metrics_token=settings.metrics_token,
            more=[*device_api.routes(), *self._more],
            unready=lambda: DRAINING if self._stopping else self._health.cause,
        )
        await server.start()
        self._server = server
        self._address = (settings.gateway_address or server.serving.address).rstrip("/")
        self._runner_url = runner_url(settings, port=server.serving.port)
        self._not_listening = asyncio.Event()
        self._not_listening.set()
        self._poll_now, self._check_revoked_now = asyncio.Event(), asyncio.Event()
        pace = self._pace
        retention = Retention(
            self._database,
            keep_s=given_s(settings.keep_days),
            keep_failed_s=given_s(settings.keep_failed_days),
            audit_s=given_s(settings.gateway_audit_days),
        )
        self._tasks = [
            asyncio.create_task(self._every(pace.poll_s, self._poll, soon=self._poll_now)),
            asyncio.create_task(self._every(pace.reap_s, self._reap, task="settling runner jobs")),
            asyncio.create_task(self._every(CONFIRM_EVERY_S, retention.confirm_periods)),
            asyncio.create_task(self._every(pace.tidy_s, retention.remove, task="runner retention")),
            asyncio.create_task(self._failures.report(partial(retention.report_failures, self._rules.instance))),
            asyncio.create_task(self._sweep_journals()),
            asyncio.create_task(self._health.monitor(self._check_database)),
            asyncio.create_task(
                self._every(pace.revocation_check_s, driver.disconnect_revoked, soon=self._check_revoked_now)
            ),
        ]
        self._watch_for_changes(Poller(self._database, driver, self._waiters))
        log.info("gateway started", address=server.serving.address, instance=self._rules.instance)
        if settings.gateway_address is None and settings.gateway_host in WILDCARD_HOSTS:
            # Do not guess which of this machine's addresses the others can reach: they send the internal token there.
            log.warning("other gateways cannot reach this one: set gateway_address", address=self._address)

    async def stop(self) -> None:
        """Disconnects the runners, which keep their jobs and connect to another replica. Idempotent."""
        if self._server is None:
            return
        self._stopping = True
        await cancel_and_wait(self._tasks)
        await self._server.driver.stop()
        await self._server.stop()
        await self._database.stop()
        self._server = None
        log.info("gateway stopped", instance=self._rules.instance)

    # Notifications

    def _watch_for_changes(self, poller: Poller) -> None:
        """Listens if that is possible. Polls instead whenever the database may be reachable only through a pooler."""
        target, pace = self._target, self._pace
        if target.listens:
            listener = Listener(
                target,
                on_payload=self._on_notification,
                connected=self._connected,
                lost=self._not_listening.set,
                random=Random(),  # noqa: S311 - jitter
                on=f"{target.schema}_runners",
            )
            self._tasks.append(asyncio.create_task(listener.run()))
        if target.pooler != "none" or target.listen_dsn is not None:
            often = (self._poll, poller.wake_waiters)
            regularly = (self.driver.disconnect_revoked, poller.check_jobs, poller.check_connections)
            for period_s, polls in ((pace.fast_poll_s, often), (pace.poll_s, regularly)):
                work = partial(self._unless_listening, polls)
                self._tasks.append(asyncio.create_task(self._every(period_s, work)))

    async def _unless_listening(self, polls: Sequence[Callable[[], Awaitable[None]]]) -> None:
        await self._not_listening.wait()
        with contextlib.suppress(DatabaseAway):  # the other periodic tasks log this
            for poll in polls:
                await poll()

    def _connected(self) -> None:
        self._not_listening.clear()
        # Notifications may have been lost while the LISTEN connection was down.
        self._poll_now.set()
        self._check_revoked_now.set()
        self._waiters.wake_all()
        self.driver.post(events.Listening())

    def _on_notification(self, payload: str) -> None:
        topic, _, rest = payload.partition(":")
        driver = self.driver
        try:
            match topic:
                case "job":
                    fields = msgspec.json.decode(rest, type=tuple[str, str, str, str | None, str | None, int, int])
                    self._demand(QueuedGroup(*fields))
                case "accepted":
                    self._waiters.wake(rest, ended=False)
                case "ended":
                    self._waiters.wake(rest, ended=True)
                    driver.post(events.JobEnded(rest))
                case "cancel" | "enabled" | "labelled":
                    self._poll_now.set()
                case "revoked":
                    driver.post(events.Revoked(rest))
                case "disabled":
                    driver.post(events.Forbidden(rest))
                case "credential":
                    self._check_revoked_now.set()
                case "connected":
                    runner_id, instance, order = msgspec.json.decode(rest, type=tuple[str, str, int])
                    if instance != self._rules.instance:
                        driver.post(events.Elsewhere(runner_id, order))
                case "moved":
                    job_id, epoch, instance = msgspec.json.decode(rest, type=tuple[str, int, str])
                    if instance != self._rules.instance:
                        driver.post(events.RunnerReconnectedElsewhere(events.Lease(job_id, epoch)))
        except msgspec.DecodeError:
            log.warning("a notification is not understood", word=topic[:20])

    def _demand(self, waiting: QueuedGroup) -> None:
        self.driver.post(events.Demand(needs_of(waiting), waiting.jobs, frozenset(waiting.preferred_labels)))

    # Periodic tasks

    async def _every(
        self,
        period_s: float,
        work: Callable[[], Awaitable[None]],
        *,
        soon: asyncio.Event | None = None,
        task: str | None = None,
    ) -> None:
        """Repeats `work` until cancelled. `task` is the name under which `rota doctor` reports its failures."""
        wake = soon or asyncio.Event()
        while True:
            try:
                with self._failures.noting(task) if task else contextlib.nullcontext():
                    await work()
            except DatabaseAway as error:
                self._log_outage(error)
            except Exception:
                log.exception("what a gateway does by the clock failed")
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(period_s):
                    await wake.wait()
            wake.clear()

    async def _check_database(self) -> None:
        """Queries the database for `/readyz`. The other tasks of a replica without runners do so rarely."""
        try:
            if (await self._database.fetch("SELECT pg_is_in_recovery()"))[0][0]:
                raise DatabaseAway(STANDBY.format(place=self._target.shown))
        except DatabaseAway as error:
            self._log_outage(error)
            raise
        self._outage_logged = False

    def _log_outage(self, error: DatabaseAway) -> None:
        if not self._outage_logged:
            self._outage_logged = True
            log.warning("the database does not answer", error=str(error))

    async def _sweep_journals(self) -> None:
        try:
            store = journal_store_of(self._settings)
        except (SettingsError, ObjectError) as error:
            log.info("journals are left to the workers", error=str(error))
            return
        if store is not None:
            try:
                sweeper = JournalSweeper(store, self._database, failures=self._failures)
                await self._every(self._pace.tidy_s, sweeper.sweep)
            finally:
                await store.close()

    async def _poll(self) -> None:
        driver = self.driver
        registry = driver.gateway.registry
        if driver.gateway.jobs:
            # Repeat every cancellation: a job may not have been live here yet when it was first reported.
            for lease, reason in (await driver.store.cancels(self._rules.instance)).items():
                driver.post(events.CancelJob(str(lease.job_id), reason))
        if registry.any_free():
            for waiting in await driver.store.demand():
                self._demand(waiting)
            await driver.store.wake_callers()

    async def _reap(self) -> None:
        store = self.driver.store
        await store.register_gateway(self._rules.instance, self._address, runner_url=self._runner_url)
        await self.driver.repair_listing()
        done = await store.reap()
        for job_id, state in done.items():
            log.info("runner job is over", job_id=str(job_id), state=state)
        usage = UsageRecorder(self._database)
        while await usage.record() >= RECORDED_MAX:
            pass
        self._metrics.set_queue_depths(await store.depth(self.driver.org_cap))
        self._metrics.resting = await store.resting()


def keys_of(settings: Settings) -> TokenKeys:
    """Returns the keys for job tokens. Raises `SettingsError` if there is none, or one is too short."""
    keys = [key.strip().encode() for key in (settings.gateway_key or "").split(",") if key.strip()]
    try:
        return TokenKeys(keys)
    except ValueError:
        raise SettingsError(
            "A gateway needs a key for job tokens, the same for all replicas: set ROTA_GATEWAY_KEY to 32 random "
            "characters or more, such as `openssl rand -hex 32` prints."
        ) from None


def names_of(settings: Settings) -> frozenset[str]:
    """Returns the host names under which runners may connect to this gateway.

    Raises:
        SettingsError: The gateway listens beyond loopback and no names are configured.
    """
    if settings.gateway_names:
        return frozenset(name.strip().strip("[]").rstrip(".").lower() for name in settings.gateway_names.split(","))
    if not is_loopback(settings.gateway_host):
        raise SettingsError(
            f"A gateway on {settings.gateway_host} must know the host names that runners connect to, because each "
            "runner signs the name: set ROTA_GATEWAY_NAMES=runner.example.com."
        )
    return frozenset({*LOOPBACK_NAMES, settings.gateway_host.lower()})
