"""`app.webhooks`: manages targets, emits events, and reads and replays deliveries."""

import json
import secrets
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from datetime import datetime
from functools import partial, wraps
from typing import Any, Concatenate, Final, Protocol
from uuid import UUID, uuid4

from rota.errors import WebhookError, WebhookNotFound
from rota.formats.durations import Duration, to_seconds
from rota.io.postgres.database import Connection, Database, statement
from rota.io.postgres.statements import Statements
from rota.queue.client.io import joining
from rota.queue.client.io.backend import Backend
from rota.queue.job import RetryOutcome
from rota.queue.monitor.overview import EVERYTHING, Viewer
from rota.queue.new_job import NO_TENANT
from rota.queue.recorded_calls import Emit, Reply, Request
from rota.settings import Settings
from rota.webhooks import arguments, signing
from rota.webhooks.arguments import FIRST_ID, LAST_ID
from rota.webhooks.headers import checked as checked_headers
from rota.webhooks.records import (
    Delivery,
    DeliveryState,
    DeliveryTry,
    Emitted,
    Event,
    NewTarget,
    Page,
    Target,
)
from rota.worker.io.execution.current import tenant_or_inherited
lazy from rota.queue.client.io import adapters
lazy from rota.queue.client.io.named_backend import NamedBackend
lazy from rota.queue.io.retries import retry_jobs
lazy from rota.queue.io.statements import queue_statements
lazy from rota.queue.monitor.webhook_health import COUNT_MAX
lazy from rota.webhooks.addresses import AddressRule

SQL: Final = "rota.webhooks.io.sql"
OLD_SECRETS_MAX: Final = 4
"""The most rotated secrets that keep signing. Each adds a signature to every request."""
REPLAY_CHUNK: Final = 1000
"""The most deliveries that one transaction replays."""
UNDELIVERED: Final = (DeliveryState.PENDING, DeliveryState.FAILED, DeliveryState.HELD)
"""Pending comes first, so that a replay of all three does not meet the deliveries that it has just made pending."""

TargetId = UUID | str | Target
DeliveryId = UUID | str | Delivery
EventArguments = tuple[str, str, str | None]


class Replays(Protocol):
    """Makes a request of the running task, unless the task is replaying it."""

    def submit(self, asked: Request, sent: Request, *, conn: Any) -> Awaitable[Reply]:
        """Returns the reply, which may be that of an earlier run."""
        ...

    def submit_sync(self, asked: Request, sent: Request, *, conn: Any) -> Reply:
        """The synchronous version of `submit`."""
        ...


class Webhooks:
    """The type of `app.webhooks`. See docs/guide/webhooks.md.

    ```python
    target = await app.webhooks.add("https://example.com/hooks", event_types=["order.*"], tenant="acme")
    await app.webhooks.emit("order.paid", {"order": 42}, tenant="acme", conn=conn)
    ```

    A target or a delivery may be given as its record or its ID. With `viewer=rota.Viewer.of_tenant("acme")`, a method
    sees only that tenant's targets and their deliveries. Every method raises `WebhookError` for an invalid argument,
    `WebhookNotFound` for an unknown ID, and `DatabaseError` if the database cannot be used.
    """

    def __init__(
        self,
        database: Callable[[], Awaitable[Database]],
        settings: Callable[[], Settings],
        *,
        of_tenant: Callable[[str | None], Webhooks] | None = None,
        replays: Callable[[], Replays | None] = lambda: None,
        is_in_memory: Callable[[], bool] = lambda: False,
        checker: Callable[[str | None], NamedBackend | None] = lambda _: None,
    ) -> None:
        self._in_memory = is_in_memory
        self._replays = replays
        self._checker = checker
        self._database = database
        self._settings = settings
        self._of_tenant = of_tenant or (lambda _: self)
        self._recorder = self
        self._recorded: list[Event] | None = None

    @property
    def _is_in_memory(self) -> bool:
        return self._recorder._in_memory()

    def _on(
        self,
        database: Callable[[], Awaitable[Database]],
        replays: Callable[[], Replays | None],
        checker: Callable[[str | None], NamedBackend | None],
    ) -> Webhooks:
        """Returns a client for one of several databases. `_record_events` applies to both."""
        other = Webhooks(database, self._settings, replays=replays, checker=checker)
        other._recorder = self._recorder
        return other

    def _record_events(self, events: list[Event] | None) -> list[Event] | None:
        """Makes `emit` append to a list instead of using the database, as `rota.testing.in_memory` does.

        Args:
            events: The list. None restores the database.

        Returns:
            The previous list, or None.
        """
        previous, self._recorder._recorded = self._recorder._recorded, events
        return previous

    # Events

    async def emit(self, type: str, data: Any = None, *, tenant: str | None = None, conn: Any = None) -> Emitted:
        """Emits an event: adds one delivery, with its job, for each target that subscribes to it.

        Args:
            type: The event's type, such as `order.paid`.
            data: JSON values, a dataclass, a pydantic model or similar, of at most 512 KiB.
            tenant: The tenant that the event belongs to. The targets of other tenants do not receive it. A tenant's job
                must give it. With `rota.NO_TENANT`, only the targets without a tenant receive the event.
            conn: Your own connection, as for `app.enqueue`. The event is sent only if its transaction commits.
        """
        event = _event(type, data, tenant)
        if adapters.is_async(conn) and (checker := self._checker(tenant)):
            await checker.check(conn)
        home = self._of_tenant(tenant or None) if conn is None else self
        if (replays := home._replays()) is None:
            return _emitted(await home._emit(event, conn=conn))
        request = Emit(*event, lambda given: home._emit(event, conn=given), partial(home._emit_on_sync, event))
        return _emitted(await replays.submit(request, request, conn=conn))

    @joining.writes
    async def _emit(self, event: EventArguments, *, conn: Any) -> Reply:
        if (recorded := self._recorder._recorded) is not None:
            return _record(recorded, *event)
        if conn is None:
            return _reply(await self._fetch("emit.sql", *event))
        schema = self._settings().schema
        return _reply(await adapters.fetch_on(conn, statement(SQL, "emit.sql", schema), event, schema=schema))

    async def _emit_within(self, tenant: str, type: str, data: Any) -> Emitted:
        """Emits an event of a tenant's user. The deployment's targets must not get it: they trust what is signed."""
        event = arguments.event(type, data, tenant)
        return _emitted(_reply(await self._of_tenant(tenant)._fetch("emit_within_tenant.sql", *event)))

    def _emit_on_sync(self, event: EventArguments, conn: Any) -> Reply:
        schema = self._settings().schema
        return _reply(adapters.fetch_on_sync(conn, statement(SQL, "emit.sql", schema), event, schema=schema))

    @joining.writes
    async def send_test(self, target: TargetId, *, viewer: Viewer = EVERYTHING) -> UUID:
        """Sends a `rota.webhook.test` event to one target, even if it is off, and returns the delivery's ID.

        The delivery has a single try, and does not wait for the target's backoff.
        """
        found = await self.get(target, viewer=viewer)
        (event,) = await self._fetch("send_test.sql", found.id, found.tenant)
        await self._fetch("probe_now.sql", found.id)
        for row in await self._fetch("event_deliveries.sql", event["id"]):
            return UUID(str(row["id"]))
        raise _no_target(found.id)

    # Targets

    @joining.writes
    async def add(
        self,
        url: str,
        *,
        event_types: Iterable[str] | str = ("*",),
        tenant: str | None = None,
        secret: str | None = None,
        description: str = "",
        owners: Iterable[str] | str = (),
        headers: Mapping[str, str] | str | None = None,
        rate_per_second: float = 0,
    ) -> NewTarget:
        """Adds a target, and returns it with its secret.

        Args:
            url: Where events are posted.
            event_types: The types that it subscribes to: `order.paid`, `order.*`, or `*` for all but Rota's alerts.
            tenant: The tenant whose events it receives. It defaults to that of the running job. Without one, or with
                `rota.NO_TENANT`, it receives the events of **all** tenants.
            secret: `whsec_` followed by 24 to 64 bytes in base64. By default one is generated.
            description: A note for people, of at most 500 characters.
            owners: Up to 20 names or addresses, which are passed on when the target is turned off.
            headers: Up to 20 headers for each request, as a mapping or as lines of `Name: value`. The values are
                secret: no method returns them.
            rate_per_second: The most requests a second, across all workers. 0 is no limit.
        """
        secret = signing.secret_of(_key(secret))
        tenant = arguments.tenant(tenant_or_inherited(tenant))
        home = self._of_tenant(tenant)
        values = (
            self._url(url),
            arguments.event_types(event_types),
            tenant,
            secret,
            arguments.text("description", description),
            arguments.owners(owners),
        )
        own = checked_headers({} if headers is None else headers)
        rate_per_second = arguments.rate_per_second(rate_per_second)
        async with (await home._database()).transaction() as conn:
            added = (await home._fetch("add_target.sql", *values, conn=conn))[0]["id"]
            if own:
                await home._fetch("set_headers.sql", added, [*own], [*own.values()], conn=conn)
            if rate_per_second:
                await home._one(
                    "update_target.sql", added, EVERYTHING, None, None, None, None, rate_per_second, conn=conn
                )
            row = await home._one("get_target.sql", added, EVERYTHING, conn=conn)
        return NewTarget(**_target_fields(row), secret=secret)

    @joining.reads
    async def get(self, target: TargetId, *, viewer: Viewer = EVERYTHING) -> Target:
        """Returns one target."""
        return _target(await self._one("get_target.sql", target, viewer))

    @joining.reads
    async def targets(
        self, *, tenant: str | None = None, cursor: str | None = None, limit: int = 100, viewer: Viewer = EVERYTHING
    ) -> Page[Target]:
        """Returns a page of targets, oldest first.

        `tenant` selects the targets of one tenant, and `rota.NO_TENANT` those without one. It defaults to the viewer's
        tenant, then to that of the running job, and otherwise all targets are listed.
        """
        after = FIRST_ID if cursor is None else arguments.uuid("cursor", cursor)
        tenant, limit = tenant if tenant is NO_TENANT else arguments.tenant(tenant), arguments.limit(limit)
        if tenant is not None and viewer.tenant not in (None, tenant):
            return Page([], None)
        tenant = tenant_or_inherited(viewer.tenant or tenant)
        rows = await self._of_tenant(tenant or None)._fetch("list_targets.sql", tenant, after, limit + 1)
        return _page([_target(row) for row in rows], limit, lambda last: str(last.id))

    @joining.writes
    async def update(
        self,
        target: TargetId,
        *,
        url: str | None = None,
        event_types: Iterable[str] | str | None = None,
        description: str | None = None,
        owners: Iterable[str] | str | None = None,
        headers: Mapping[str, str] | str | None = None,
        rate_per_second: float | None = None,
        viewer: Viewer = EVERYTHING,
    ) -> Target:
        """Changes a target. The arguments are those of `add`, and None keeps a value. Retries use the new values.

        `headers` replaces all headers. It is required if the target has some and `url` names another server, so that
        their values go only where they were meant to. A new URL or new headers end the target's backoff.
        """
        return await self._update(
            target,
            url=url,
            event_types=event_types,
            description=description,
            owners=owners,
            headers=headers,
            rate_per_second=rate_per_second,
            viewer=viewer,
        )

    async def _update(
        self,
        target: TargetId,
        *,
        url: str | None,
        event_types: Iterable[str] | str | None,
        description: str | None,
        owners: Iterable[str] | str | None,
        headers: Mapping[str, str] | str | None,
        rate_per_second: float | None,
        viewer: Viewer,
        check: Callable[[Target], None] = lambda _: None,
    ) -> Target:
        """Implements `update`. `check` gets the locked target, and refuses the change by raising an error."""
        changes = (
            None if url is None else self._url(url),
            None if event_types is None else arguments.event_types(event_types),
            None if description is None else arguments.text("description", description),
            None if owners is None else arguments.owners(owners),
            None if rate_per_second is None else arguments.rate_per_second(rate_per_second),
        )
        new_headers = None if headers is None else checked_headers(headers)
        async with (await self._database()).transaction() as conn:
            old = await self._one("lock_target.sql", target, viewer, conn=conn)
            check(_target(old))
            new_url = changes[0] or old["url"]
            if new_headers is not None:
                await self._fetch("set_headers.sql", old["id"], [*new_headers], [*new_headers.values()], conn=conn)
            elif old["header_names"] and not arguments.has_same_origin(old["url"], new_url):
                raise WebhookError(
                    "The new URL names another server. Give the headers again, or remove them.",
                    field="headers",
                )
            if new_headers is not None or new_url != old["url"]:
                await self._fetch("reset_standing.sql", old["id"], conn=conn)
            return _target(await self._one("update_target.sql", target, viewer, *changes, conn=conn))

    @joining.writes
    async def remove(self, target: TargetId, *, viewer: Viewer = EVERYTHING) -> None:
        """Removes a target, with its deliveries and their log."""
        await self._one("remove_target.sql", target, viewer)

    @joining.writes
    async def enable(self, target: TargetId, *, viewer: Viewer = EVERYTHING) -> Target:
        """Turns a target on, and ends its backoff. The deliveries that were held wait for `replay_all`."""
        async with (await self._database()).transaction() as conn:
            locked = await self._one("lock_target.sql", target, viewer, conn=conn)
            await self._fetch("reset_standing.sql", locked["id"], conn=conn)
            return _target(await self._one("enable_target.sql", target, viewer, conn=conn))

    @joining.writes
    async def disable(
        self, target: TargetId, *, reason: str = "Turned off by hand", viewer: Viewer = EVERYTHING
    ) -> Target:
        """Turns a target off. Its deliveries are held from then on."""
        return _target(await self._one("disable_target.sql", target, viewer, arguments.text("reason", reason)))

    @joining.reads
    async def secret(self, target: TargetId, *, viewer: Viewer = EVERYTHING) -> str:
        """Returns a target's current secret."""
        return signing.secret_of((await self._one("current_secret.sql", target, viewer))["key"])

    @joining.writes
    async def rotate_secret(
        self, target: TargetId, *, secret: str | None = None, overlap_s: Duration = 86_400, viewer: Viewer = EVERYTHING
    ) -> str:
        """Gives a target a new secret, and returns it.

        Args:
            target: The target.
            secret: The new secret, as for `add`. By default one is generated.
            overlap_s: How long requests are also signed with the old secrets. Use 0 if one has leaked.
            viewer: Whose targets may be changed.
        """
        key, overlap_s = _key(secret), arguments.overlap_s(to_seconds(overlap_s))
        async with (await self._database()).transaction() as conn:
            locked = await self._one("lock_target.sql", target, viewer, conn=conn)
            await self._fetch("rotate_secret.sql", locked["id"], key, overlap_s, OLD_SECRETS_MAX, conn=conn)
        return signing.secret_of(key)

    # Deliveries

    @joining.reads
    async def counts(self, target: TargetId, *, viewer: Viewer = EVERYTHING) -> dict[str, int]:
        """Returns the numbers of a target's `pending`, `failed` and `held` deliveries, each counted up to 10,000."""
        found = await self.get(target, viewer=viewer)
        rows = await self._fetch("count_deliveries.sql", found.id, UNDELIVERED, COUNT_MAX)
        return {row["state"]: row["count"] for row in rows}

    @joining.reads
    async def deliveries(
        self,
        target: TargetId | None = None,
        *,
        state: str | None = None,
        event_id: UUID | str | None = None,
        event_type: str | None = None,
        cursor: str | None = None,
        limit: int = 100,
        viewer: Viewer = EVERYTHING,
    ) -> Page[Delivery]:
        """Returns a page of deliveries, newest first. Give a target, an event's ID or type, or several of them.

        Args:
            target: Selects the deliveries to this target.
            state: Selects the deliveries in this state.
            event_id: Selects the deliveries of this event. Receivers get it in the header `webhook-id`.
            event_type: Selects the deliveries of events of this type, in any letter case. In a tenant's job, a type
                alone selects only the deliveries to that tenant's targets.
            cursor: The `next` of the previous page.
            limit: The size of the page.
            viewer: Whose targets may be read.
        """
        states, limit = arguments.states(state, DeliveryState), arguments.limit(limit)
        event_id = None if event_id is None else arguments.uuid("event_id", event_id)
        event_type = None if event_type is None else arguments.event_type("event_type", event_type)
        found = None if target is None else await self.get(target, viewer=viewer)
        if event_id is not None or event_type is not None:
            before_event, before_id = arguments.search_position(cursor)
            tenant = tenant_or_inherited(viewer.tenant) if event_id is None else viewer.tenant
            rows = await self._fetch(
                "find_deliveries.sql",
                event_id=event_id,
                event_type=event_type,
                target_id=None if found is None else found.id,
                tenant=tenant if found is None else found.tenant,
                states=states,
                before_event=before_event,
                before_id=before_id,
                limit=limit + 1,
            )
            ids = _page(rows, limit, lambda last: f"{last['event_id']}_{last['id']}")
        elif found is not None:
            before = LAST_ID if cursor is None else arguments.uuid("cursor", cursor)
            rows = await self._fetch("page_deliveries.sql", found.id, states, before, limit + 1)
            ids = _page(rows, limit, lambda last: str(last["id"]))
        else:
            raise WebhookError("Give a target, or the ID or the type of an event.", field="target")
        rows = await self._fetch("get_deliveries.sql", [row["id"] for row in ids], viewer.tenant)
        return Page([_delivery(row) for row in rows], ids.next)

    @joining.reads
    async def delivery(self, delivery: DeliveryId, *, viewer: Viewer = EVERYTHING) -> Delivery:
        """Returns one delivery."""
        delivery_id = arguments.uuid("delivery", delivery)
        for row in await self._fetch("get_deliveries.sql", [delivery_id], viewer.tenant):
            return _delivery(row)
        raise _no_delivery(delivery_id)

    @joining.reads
    async def body(self, delivery: DeliveryId, *, viewer: Viewer = EVERYTHING) -> str:
        """Returns the JSON text that a delivery sends."""
        found = await self.delivery(delivery, viewer=viewer)
        for row in await self._fetch("event_body.sql", found.event_id):
            return str(row["body"])
        raise _no_delivery(found.id)

    @joining.reads
    async def tries(
        self,
        target: TargetId | None = None,
        *,
        delivery: DeliveryId | None = None,
        cursor: str | None = None,
        limit: int = 100,
        viewer: Viewer = EVERYTHING,
    ) -> Page[DeliveryTry]:
        """Returns a page of the log of a target or of one delivery, newest first."""
        before, limit = arguments.try_position(cursor), arguments.limit(limit)
        if (target is None) == (delivery is None):
            raise WebhookError("Give either a target or delivery=….", field="target")
        target_id = None if target is None else (await self.get(target, viewer=viewer)).id
        delivery_id = None if delivery is None else (await self.delivery(delivery, viewer=viewer)).id
        rows = await self._fetch("list_tries.sql", target_id, delivery_id, *before, limit + 1)
        tries = [DeliveryTry(**row) for row in rows]
        return _page(tries, limit, lambda last: arguments.try_cursor(last.started_at, last.delivery_id))

    @joining.writes
    async def replay(self, delivery: DeliveryId, *, viewer: Viewer = EVERYTHING) -> Delivery:
        """Sends a delivery again, with a new set of tries. A pending one becomes due now. The target must be on."""
        found = await self.delivery(delivery, viewer=viewer)
        await self._enabled(found.target_id, viewer)
        await self._replay([found.id])
        await self._fetch("probe_now.sql", found.target_id)
        return await self.delivery(found.id, viewer=viewer)

    @joining.writes
    async def replay_all(
        self,
        target: TargetId,
        *,
        state: str | None = None,
        since: datetime | None = None,
        until: datetime | None = None,
        progress: Callable[[int], object] | None = None,
        viewer: Viewer = EVERYTHING,
    ) -> int:
        """Replays many of a target's deliveries, and returns their number. The target must be on.

        Outside a transaction, each thousand is committed separately. If the call is interrupted, repeat it.

        Args:
            target: The target.
            state: Replays only the deliveries in this state. By default, all that are not delivered.
            since: Replays only the events of this time or later.
            until: Replays only the events before this time.
            progress: Called with the number so far after each commit.
            viewer: Whose targets may be changed.
        """
        first = FIRST_ID if since is None else arguments.id_at("since", since)
        last = LAST_ID if until is None else arguments.id_at("until", until)
        states = arguments.states(state, UNDELIVERED)
        found = await self._enabled(target, viewer)
        replayed = 0
        for one_state in states:
            after = first
            while rows := await self._fetch("replayable.sql", found.id, one_state, after, last, REPLAY_CHUNK):
                replayed += await self._replay([row["id"] for row in rows])
                after = rows[-1]["id"]
                if progress is not None:
                    progress(replayed)
        await self._fetch("probe_now.sql", found.id)
        return replayed

    async def _replay(self, ids: Sequence[UUID]) -> int:
        """Replays deliveries, and returns their number. A failed job is retried, so that it does not stay failed."""
        database = await self._database()
        async with database.transaction() as conn:
            if failed := [row["job_id"] for row in await self._fetch("failed_jobs.sql", ids, conn=conn)]:
                plans = await retry_jobs(partial(queue_statements(database).fetch, conn=conn), failed)
                retried = [plan.id for plan in plans.values() if plan.outcome is RetryOutcome.QUEUED]
                await self._fetch("reopen_deliveries.sql", ids, retried, conn=conn)
            (row,) = await self._fetch("replay.sql", ids, conn=conn)
        return int(row["count"])

    async def _enabled(self, target: TargetId, viewer: Viewer) -> Target:
        found = await self.get(target, viewer=viewer)
        if not found.enabled:
            raise WebhookError(f"The webhook target {found.id} is off. Turn it on, then replay.", field="target")
        return found

    def _url(self, url: str) -> str:
        return arguments.url(url, AddressRule.of(self._settings().webhook_allow_private))

    async def _fetch(self, name: str, /, *args: Any, conn: Connection | None = None, **named: Any) -> list[Any]:
        return await Statements(await self._database(), SQL).fetch(name, *args, conn=conn, **named)

    async def _one(
        self, name: str, target: TargetId, viewer: Viewer, *args: Any, conn: Connection | None = None
    ) -> Any:
        """Runs a statement whose first parameters are a target and the viewer's tenant, and returns its row."""
        target_id = arguments.uuid("target", target)
        for row in await self._fetch(name, target_id, viewer.tenant, *args, conn=conn):
            return row
        raise _no_target(target_id)


def _blocking[**P, T](
    method: Callable[Concatenate[Webhooks, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncWebhooks, P], T]:
    @wraps(method, assigned=("__name__", "__doc__"))
    def call(sync: SyncWebhooks, /, *args: P.args, **options: P.kwargs) -> T:
        return joining.block_on(sync._backend().wait_for, method, sync._webhooks, *args, **options)

    return call


class SyncWebhooks:
    """The type of `app.sync.webhooks`: blocking versions of the methods of `Webhooks`."""

    def __init__(self, webhooks: Webhooks, backend: Callable[[], Backend]) -> None:
        self._webhooks = webhooks
        self._backend = backend

    add = _blocking(Webhooks.add)
    get = _blocking(Webhooks.get)
    targets = _blocking(Webhooks.targets)
    update = _blocking(Webhooks.update)
    remove = _blocking(Webhooks.remove)
    enable = _blocking(Webhooks.enable)
    disable = _blocking(Webhooks.disable)
    secret = _blocking(Webhooks.secret)
    rotate_secret = _blocking(Webhooks.rotate_secret)
    send_test = _blocking(Webhooks.send_test)
    counts = _blocking(Webhooks.counts)
    deliveries = _blocking(Webhooks.deliveries)
    delivery = _blocking(Webhooks.delivery)
    body = _blocking(Webhooks.body)
    tries = _blocking(Webhooks.tries)
    replay = _blocking(Webhooks.replay)
    replay_all = _blocking(Webhooks.replay_all)

    def emit(self, type: str, data: Any = None, *, tenant: str | None = None, conn: Any = None) -> Emitted:
        """Emits an event. `conn` may be a psycopg, SQLAlchemy or Django connection. See `Webhooks.emit`."""
        # The data is encoded in the caller's thread, because encoding a lazy object may query the caller's database.
        event = _event(type, data, tenant)
        if adapters.is_sync(conn) and (checker := self._webhooks._checker(tenant)):
            checker.check_sync(conn)
        home = self._webhooks._of_tenant(tenant or None) if conn is None else self._webhooks
        if (replays := home._replays()) is None:
            return _emitted(self._emit(home, event, conn))
        request = Emit(*event, lambda given: home._emit(event, conn=given), partial(self._emit, home, event))
        return _emitted(replays.submit_sync(request, request, conn=conn))

    def _emit(self, home: Webhooks, event: EventArguments, conn: Any) -> Reply:
        if (recorded := home._recorder._recorded) is not None:
            return _record(recorded, *event)
        if conn is None:
            return joining.block_on(self._backend().wait_for, Webhooks._emit, home, event, conn=None)
        return home._emit_on_sync(event, conn)


def _event(type: str, data: Any, tenant: str | None) -> EventArguments:
    # Inheriting the tenant could publish an internal event, and having none would miss the tenant's targets.
    if tenant is None and (running := tenant_or_inherited()) is not None:
        raise WebhookError(
            f"A job of the tenant {running!r} emits {type!r} without tenant=. Pass tenant=rota.current().job.tenant to "
            "send the event to that tenant's targets too, or tenant=rota.NO_TENANT to keep it from them.",
            field="tenant",
        )
    return arguments.event(type, data, tenant)


def _reply(rows: Sequence[Any]) -> Reply:
    return Reply(event_id=rows[0]["id"], deliveries=rows[0]["deliveries"])


def _emitted(reply: Reply) -> Emitted:
    assert reply.event_id is not None, "the reply to an event has its id"
    return Emitted(reply.event_id, reply.deliveries)


def _record(events: list[Event], type: str, data: str, tenant: str | None) -> Reply:
    events.append(Event(type, json.loads(data), tenant))
    return Reply(event_id=uuid4())


def _key(secret: str | None) -> bytes:
    return secrets.token_bytes(signing.KEY_BYTES) if secret is None else signing.key_of(secret)


def _target_fields(row: Mapping[str, Any]) -> dict[str, Any]:
    lists = {name: tuple(row[name]) for name in ("event_types", "owners", "header_names")}
    return {**row, **lists, "enabled": row["disabled_at"] is None}


def _target(row: Mapping[str, Any]) -> Target:
    return Target(**_target_fields(row))


def _delivery(row: Mapping[str, Any]) -> Delivery:
    return Delivery(**{**row, "state": DeliveryState(row["state"])})


def _page[T](found: list[T], limit: int, cursor_of: Callable[[T], str]) -> Page[T]:
    """Builds a page from a query for `limit + 1` items."""
    return Page(found[:limit], cursor_of(found[limit - 1]) if len(found) > limit else None)


def _no_target(target_id: UUID) -> WebhookNotFound:
    return WebhookNotFound(f"There is no webhook target {target_id}.")


def _no_delivery(delivery_id: UUID) -> WebhookNotFound:
    return WebhookNotFound(f"There is no webhook delivery {delivery_id}. Its retention may have passed.")
