"""The concurrency limits and the rate of a task, as an operator overrides them. They concern all tenants."""

from typing import Annotated

from msgspec import Meta, Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import ExactName, Params
from rota.console.problems import Problem
from rota.console.stale_forms import Seen, check_seen, fingerprint
from rota.console.views import Page, Redirect
from rota.errors import SettingsError
from rota.queue.admin.io.limits import change_limits, declared_limits, override_of, remove_limits
from rota.queue.fleet.limit_plan import LimitChange, MissingCount, RateChange
from rota.queue.fleet.overrides import LimitOverride, describe, workers_of
from rota.queue.io.overrides import read_overrides
from rota.queue.io.store import Store
from rota.queue.limits import FLEET_LIMIT_MAX, RATE_COUNT_MAX, RATE_S_MAX, Override

section = Section("Limits")


class KindRef(Params, frozen=True):
    """Names a task."""

    kind: ExactName


class SeenLimits(KindRef, frozen=True):
    """Names a task whose limits are to change."""

    seen: Seen | None = None

    def check(self, stored: LimitOverride | None) -> None:
        """Refuses a form that showed other limits."""
        check_seen(self.seen, _limits_of(stored), subject="The override of this task")


class NewLimits(SeenLimits, frozen=True):
    """New limits of a task.

    At most `worker_limit` jobs run at once on each worker and `fleet_limit` on all, and at most `rate_count` start in
    any `rate_s` seconds. A limit that is left out has the code's value, unless `keep` is set. A rate without a
    period keeps its current one, and that of a first rate is 1.
    """

    worker_limit: Annotated[int, Meta(ge=1, le=FLEET_LIMIT_MAX)] | None = None
    fleet_limit: Annotated[int, Meta(ge=1, le=FLEET_LIMIT_MAX)] | None = None
    rate_count: Annotated[int, Meta(ge=1, le=RATE_COUNT_MAX)] | None = None
    rate_s: Annotated[float, Meta(ge=1, le=RATE_S_MAX, extra={"duration": True})] | None = None
    keep: bool = False

    def __post_init__(self) -> None:
        if not (self.worker_limit or self.fleet_limit or self.rate_count or self.rate_s):
            raise Problem(400, "Give a limit or a rate, or reset the task's limits.", field="fleet_limit")

    @property
    def change(self) -> LimitChange:
        """The same values for the queue."""
        rate = RateChange(self.rate_count, self.rate_s)
        return LimitChange(self.worker_limit, self.fleet_limit, rate, replace=not self.keep)


class LimitList(Struct, frozen=True):
    """The limits that operators have set in place of the code's."""

    limits: list[LimitOverride]


class LimitsSet(Struct, frozen=True):
    """`unknown_kind` warns that no worker or recent job has the task. `message` has all its overridden limits.

    `ignored_by` is always empty.
    """

    unknown_kind: bool
    ignored_by: list[str]
    message: str


class LimitsReset(Struct, frozen=True):
    """`was_set` is false if the task already had the code's limits."""

    was_set: bool


@section.operation("GET", "/limits", role=Role.VIEWER, deployment=True)
async def list_limits(call: Call, params: Params) -> LimitList:
    """List the limits that operators have set in place of the code's."""
    return LimitList(await call.cached("limits", lambda: read_overrides(call.database)))


@section.operation("PUT", "/limits", role=Role.OPERATOR, deployment=True)
async def set_limits(call: Call, params: NewLimits) -> LimitsSet:
    """Set the concurrency limits and the rate of a task, until they are reset.

    Workers apply them within about a second, and running jobs continue.
    """
    try:
        changed = await change_limits(
            call.database, params.kind, params.change, set_by=call.user.name, check=params.check
        )
    except MissingCount as error:
        raise Problem(400, str(error), field="rate_count") from None
    except SettingsError as error:
        raise Problem(400, str(error), field="kind") from None
    naming = changed.naming
    outcome = f"{naming.target.subject} are limited to {describe(changed.limits)}."
    return LimitsSet(not naming.is_known, [], " ".join(filter(None, [naming.warning, outcome])))


@section.form(set_limits)
def _set(params: NewLimits, result: LimitsSet) -> Redirect:
    return Redirect(message=result.message, tone="warning" if result.unknown_kind else "success")


@section.operation("DELETE", "/limits", role=Role.OPERATOR, deployment=True)
async def reset_limits(call: Call, params: SeenLimits) -> LimitsReset:
    """Return a task to the limits of the code."""
    return LimitsReset(await remove_limits(call.database, params.kind, check=params.check))


@section.form(reset_limits)
def _reset(params: SeenLimits, result: LimitsReset) -> Redirect:
    return Redirect(message=f"The task {params.kind} has the limits of the code.")


@section.page("/limits", role=Role.OPERATOR, deployment=True)
async def limits_page(call: Call, params: KindRef) -> Page:
    """Shows the limits of a task, and the form that changes them."""
    kind = params.kind
    workers = workers_of(kind, await Store(call.database).servers())
    override, declared = await override_of(call.database, kind), await declared_limits(call.database, kind)
    stored, in_code = _limits_of(override), declared or Override()
    values = {
        "kind": kind,
        "override": override,
        "seen": fingerprint(stored),
        "declared": None if declared is None else describe(declared),
        "fleet_limit": stored.fleet or in_code.fleet,
        "rate": stored.rate or in_code.rate,
        "workers": len(workers),
        "worker_limit": stored.worker or (workers[0].kinds[kind] if workers else None),
        "concurrency": min(
            (one.facts.concurrency for one in workers if kind in one.facts.concurrency_kinds), default=0
        ),
    }
    return Page("overview/limits.html", values)


def _limits_of(override: LimitOverride | None) -> Override:
    return Override() if override is None else override.limits
