"""The concurrency limits and the rate of a task, as an operator overrides them. They concern all tenants."""

from typing import Annotated

from msgspec import Meta, Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import ExactName, Params
from rota.console.problems import Problem
from rota.console.views import Page, Redirect
from rota.errors import SettingsError
from rota.queue.admin.manual import check_limits
from rota.queue.fleet.overrides import LimitOverride, describe, limits_of, workers_of
from rota.queue.io.overrides import read_overrides, reset_override, set_override
from rota.queue.io.store import Store
from rota.queue.limits import FLEET_LIMIT_MAX, RATE_COUNT_MAX, RATE_S_MAX, Override
from rota.queue.monitor.io.queries import MonitorQueries

section = Section("Limits")


class KindRef(Params, frozen=True):
    """Names a task."""

    kind: ExactName


class NewLimits(KindRef, frozen=True):
    """New limits of a task.

    At most `worker_limit` jobs run at once on each worker and `fleet_limit` on all, and at most `rate_count` start in
    any `rate_s` seconds (by default 1).
    """

    worker_limit: Annotated[int, Meta(ge=1, le=FLEET_LIMIT_MAX)] | None = None
    fleet_limit: Annotated[int, Meta(ge=1, le=FLEET_LIMIT_MAX)] | None = None
    rate_count: Annotated[int, Meta(ge=1, le=RATE_COUNT_MAX)] | None = None
    rate_s: Annotated[float, Meta(ge=1, le=RATE_S_MAX, extra={"duration": True})] | None = None

    def __post_init__(self) -> None:
        if self.rate_count is None and self.rate_s is not None:
            raise Problem(400, "Give the number of jobs that may start in this time.", field="rate_count")
        if not self.limits:
            raise Problem(400, "Give a limit or a rate, or reset the task's limits.", field="fleet_limit")

    @property
    def limits(self) -> Override:
        """The same values for the queue."""
        return limits_of(self.worker_limit, self.fleet_limit, self.rate_count, self.rate_s)


class LimitList(Struct, frozen=True):
    """The limits that operators have set in place of the code's."""

    limits: list[LimitOverride]


class LimitsSet(Struct, frozen=True):
    """`unknown_kind` warns that no worker or recent job has the task. `ignored_by` is always empty."""

    unknown_kind: bool
    ignored_by: list[str]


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

    Workers apply them within about a second, and running jobs continue. A limit that is left out has the code's value.
    """
    try:
        check_limits(params.kind, params.limits)
    except SettingsError as error:
        raise Problem(400, str(error), field="kind") from None
    await set_override(call.database, params.kind, params.limits, set_by=call.user.name)
    known = await MonitorQueries(call.database).known_kinds()
    return LimitsSet(params.kind not in known, [])


@section.form(set_limits)
def _set(params: NewLimits, result: LimitsSet) -> Redirect:
    return Redirect(message=f"Jobs of the task {params.kind} are limited to {describe(params.limits)}.")


@section.operation("DELETE", "/limits", role=Role.OPERATOR, deployment=True)
async def reset_limits(call: Call, params: KindRef) -> LimitsReset:
    """Return a task to the limits of the code."""
    return LimitsReset(await reset_override(call.database, params.kind))


@section.form(reset_limits)
def _reset(params: KindRef, result: LimitsReset) -> Redirect:
    return Redirect(message=f"The task {params.kind} has the limits of the code.")


@section.page("/limits", role=Role.OPERATOR, deployment=True)
async def limits_page(call: Call, params: KindRef) -> Page:
    """Shows the limits of a task, and the form that changes them."""
    kind = params.kind
    workers = workers_of(kind, await Store(call.database).servers())
    values = {
        "kind": kind,
        "override": await _override_of(call, kind),
        "declared": describe(Override.from_dict(workers[0].limits.get(kind, {}))) if workers else None,
        "workers": len(workers),
        "per_worker": workers[0].kinds[kind] if workers else None,
        "concurrency": min(
            (one.facts.concurrency for one in workers if kind in one.facts.concurrency_kinds), default=0
        ),
    }
    return Page("overview/limits.html", values)


async def _override_of(call: Call, kind: str) -> LimitOverride | None:
    return next((one for one in await read_overrides(call.database) if one.kind == kind), None)
