"""The keys for which jobs wait, and their limits. All tenants share the keys, so no tenant's user sees them."""

from typing import Annotated, Final

from msgspec import Meta, Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import Params
from rota.console.problems import Problem
from rota.console.views import Page, Redirect
from rota.queue.conditions import KEY_RATE_COUNT_MAX, KeyLimit
from rota.queue.io.store import Store
from rota.queue.limits import FLEET_LIMIT_MAX, RATE_S_MAX, Rate
from rota.queue.monitor.io.keys import key_backlogs, limit_backlog
from rota.queue.monitor.keys import KEYS_MAX, KEYS_SHOWN, KeyBacklogs, describe_change

REFRESH_S: Final = 10
"""Counting long backlogs is a heavy query."""
NO_SUCH_KEY: Final = "No queued or running job has this limit key."

Key = Annotated[str, Meta(min_length=1, max_length=500, extra={"verbatim": True})]

section = Section("Keys")


class KeyListParams(Params, frozen=True):
    """Selects the `limit` keys with the longest backlogs, or only `key`."""

    key: Key | None = None
    limit: Annotated[int, Meta(ge=1, le=KEYS_MAX)] = KEYS_SHOWN


class KeyRef(Params, frozen=True):
    """Names a limit key."""

    key: Key


class NewKeyLimit(KeyRef, frozen=True):
    """At most `concurrency` jobs run at once, and at most `rate_count` start in any `rate_s` seconds (by default 1)."""

    concurrency: Annotated[int, Meta(ge=1, le=FLEET_LIMIT_MAX)] | None = None
    rate_count: Annotated[int, Meta(ge=1, le=KEY_RATE_COUNT_MAX)] | None = None
    rate_s: Annotated[float, Meta(ge=1, le=RATE_S_MAX, extra={"duration": True})] | None = None

    def __post_init__(self) -> None:
        if self.rate_count is None and self.rate_s is not None:
            raise Problem(400, "Give the number of jobs that may start in this time.", field="rate_count")
        if self.concurrency is None and self.rate_count is None:
            raise Problem(400, "Give a concurrency or a rate.", field="concurrency")

    @property
    def limit(self) -> KeyLimit:
        """The same values for the queue."""
        rate = None if self.rate_count is None else Rate(self.rate_count, self.rate_s or 1.0)
        return KeyLimit(self.key, concurrency=self.concurrency, rate=rate)


class KeyLimitSet(Struct, frozen=True):
    """`changed` is the number of jobs that had another limit."""

    changed: int


@section.operation("GET", "/keys", role=Role.VIEWER, deployment=True)
async def list_keys(call: Call, params: KeyListParams) -> KeyBacklogs:
    """List the order keys and limit keys for which most jobs wait, and what holds each."""
    return await call.cached(("keys", params), lambda: key_backlogs(call.database, key=params.key, limit=params.limit))


@section.operation("PUT", "/keys/limit", role=Role.OPERATOR, deployment=True)
async def set_key_limit(call: Call, params: NewKeyLimit) -> KeyLimitSet:
    """Change the concurrency or the rate of a key's queued and running jobs. A limit that is left out stays.

    Running jobs continue. Jobs that are enqueued later bring their own limit.
    """
    changed = call.audit["changed"] = await Store(call.database).set_key_limit(params.limit)
    if not changed and await limit_backlog(call.database, params.key) is None:
        raise Problem(404, NO_SUCH_KEY, field="key")
    return KeyLimitSet(changed)


@section.form(set_key_limit)
def _set(params: NewKeyLimit, result: KeyLimitSet) -> Redirect:
    return Redirect("/keys", describe_change(params.limit, result.changed))


@section.page("/keys", deployment=True)
async def keys_page(call: Call, params: KeyListParams) -> Page:
    """Shows the longest backlogs."""
    return Page("keys/list.html", {"found": await list_keys(call, params), "params": params}, live_s=REFRESH_S)


@section.page("/keys/limit", role=Role.OPERATOR, deployment=True)
async def key_limit_page(call: Call, params: KeyRef) -> Page:
    """Shows the form that changes a key's limit."""
    if (backlog := await limit_backlog(call.database, params.key)) is None:
        raise Problem(404, NO_SUCH_KEY, field="key")
    return Page("keys/limit.html", {"backlog": backlog})
