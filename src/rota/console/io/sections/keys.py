"""The keys for which jobs wait, and their limits. All tenants share the keys, so no tenant's user sees them."""

from typing import Annotated, Final

from msgspec import Meta, Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import Params
from rota.console.problems import Problem
from rota.console.stale_forms import Seen, check_seen, fingerprint
from rota.console.views import Page, Redirect
from rota.queue.conditions import KEY_RATE_COUNT_MAX, KeyLimit
from rota.queue.fleet.limit_plan import MissingCount, RateChange
from rota.queue.fleet.overrides import rate_of
from rota.queue.io.store import Store
from rota.queue.limits import FLEET_LIMIT_MAX, RATE_S_MAX
from rota.queue.monitor.io.keys import key_backlogs, limit_backlog
from rota.queue.monitor.keys import KEYS_MAX, KEYS_SHOWN, KeyBacklog, KeyBacklogs, describe_change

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
    """At most `concurrency` jobs run at once, and at most `rate_count` start in any `rate_s` seconds.

    A value that is left out stays as it is. The period of a first rate is 1 by default.
    """

    concurrency: Annotated[int, Meta(ge=1, le=FLEET_LIMIT_MAX)] | None = None
    rate_count: Annotated[int, Meta(ge=1, le=KEY_RATE_COUNT_MAX)] | None = None
    rate_s: Annotated[float, Meta(ge=1, le=RATE_S_MAX, extra={"duration": True})] | None = None
    seen: Seen | None = None

    def __post_init__(self) -> None:
        if not (self.concurrency or self.rate_count or self.rate_s):
            raise Problem(400, "Give a concurrency or a rate.", field="concurrency")


class KeyLimitSet(Struct, frozen=True):
    """`changed` is the number of jobs that had another limit."""

    changed: int
    message: str


@section.operation("GET", "/keys", role=Role.VIEWER, deployment=True)
async def list_keys(call: Call, params: KeyListParams) -> KeyBacklogs:
    """List the order keys and limit keys for which most jobs wait, and what holds each."""
    return await call.cached(("keys", params), lambda: key_backlogs(call.database, key=params.key, limit=params.limit))


@section.operation("PUT", "/keys/limit", role=Role.OPERATOR, deployment=True)
async def set_key_limit(call: Call, params: NewKeyLimit) -> KeyLimitSet:
    """Change the concurrency or the rate of a key's queued and running jobs. A limit that is left out stays.

    Running jobs continue. Jobs that are enqueued later bring their own limit.
    """
    backlog = await _backlog(call, params.key)
    check_seen(params.seen, backlog.rule, subject="The limit of this key")
    try:
        rate = RateChange(params.rate_count, params.rate_s).applied_to(rate_of(backlog.rate_count, backlog.rate_s))
    except MissingCount as error:
        raise Problem(400, str(error), field="rate_count") from None
    limit = KeyLimit(params.key, concurrency=params.concurrency, rate=rate)
    changed = call.audit["changed"] = await Store(call.database).set_key_limit(limit)
    return KeyLimitSet(changed, describe_change(limit, changed))


@section.form(set_key_limit)
def _set(params: NewKeyLimit, result: KeyLimitSet) -> Redirect:
    return Redirect("/keys", result.message)


@section.page("/keys", deployment=True)
async def keys_page(call: Call, params: KeyListParams) -> Page:
    """Shows the longest backlogs."""
    return Page("keys/list.html", {"found": await list_keys(call, params), "params": params}, live_s=REFRESH_S)


@section.page("/keys/limit", role=Role.OPERATOR, deployment=True)
async def key_limit_page(call: Call, params: KeyRef) -> Page:
    """Shows the form that changes a key's limit."""
    backlog = await _backlog(call, params.key)
    return Page("keys/limit.html", {"backlog": backlog, "seen": fingerprint(backlog.rule)})


async def _backlog(call: Call, key: str) -> KeyBacklog:
    if (backlog := await limit_backlog(call.database, key)) is None:
        raise Problem(404, NO_SUCH_KEY, field="key")
    return backlog
