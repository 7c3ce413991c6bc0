"""Pauses of a kind, a queue, a tenant or all jobs.

A tenant's user may pause only that tenant, and may end only a pause that the tenant's users set. The note and the
author of the deployment's pauses are hidden from tenants, because a note can name another tenant.
"""

import contextlib
from collections.abc import Iterator
from datetime import datetime
from typing import Annotated

from msgspec import Meta, Struct

from rota.console.access import Role, User
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.queues import list_queues
from rota.console.models.job_actions import check_queue
from rota.console.parameters import ExactName, Params, Verbatim
from rota.console.problems import Problem, invalid
from rota.console.stale_forms import Seen, check_seen, fingerprint
from rota.console.views import Page, Redirect
from rota.formats.typed_names import trimmed
from rota.formats.vocabulary import label
from rota.queue.admin.io.pauses import Pauses
from rota.queue.io.store import Store
from rota.queue.io.tenant_pauses import PausedByDeployment, is_own_pause
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.pause import FOR_S_MAX, NOTE_CHARACTERS_MAX, Pause, PauseScope, PauseTarget
from rota.queue.pause_plan import PauseFacts, PauseRequest

section = Section("Pauses")


class PauseRef(Params, frozen=True):
    """The jobs of one task, queue or tenant, or all jobs. `name` is the task, the queue or the tenant.

    Spaces around the name are ignored, unless exactly that name is in use.
    """

    scope: PauseScope
    name: ExactName | None = None

    def __post_init__(self) -> None:
        if self.scope is PauseScope.ALL and self.name is not None:
            raise invalid("name", "leave it empty for all jobs, or choose another scope")
        if self.scope is not PauseScope.ALL and self.name is None:
            raise Problem(400, f"Give the name of the {label(self.scope)}.", field="name")
        if self.scope is PauseScope.QUEUE:
            check_queue("name", trimmed(self.target.name))

    @property
    def target(self) -> PauseTarget:
        """The same values for the queue."""
        return PauseTarget(self.scope, self.name or "")


class SeenPause(PauseRef, frozen=True):
    """Names a pause to change."""

    seen: Seen | None = None


class NewPause(SeenPause, frozen=True):
    """A pause. Without `for_s`, it lasts until it is resumed. With `replace`, it replaces an existing one entirely."""

    note: Annotated[str, Meta(max_length=NOTE_CHARACTERS_MAX)] | None = None
    for_s: Annotated[float, Meta(ge=1, le=FOR_S_MAX, extra={"duration": True})] | None = None
    replace: bool | None = None


class PauseFormParams(Params, frozen=True):
    """The jobs that the page is about, whether it is opened to `resume` them, and the page to return to."""

    scope: PauseScope | None = None
    name: ExactName | None = None
    resume: bool = False
    next: Verbatim | None = None


class PauseInfo(Struct, frozen=True):
    """A pause in effect. It is `own` if the caller's tenant or deployment may end it; only then is its author shown."""

    scope: PauseScope
    name: str | None
    note: str | None
    paused_by: str | None
    paused_at: datetime
    until: datetime | None
    own: bool

    @property
    def seen(self) -> str:
        """The fingerprint for a form that changes this pause."""
        return fingerprint(_terms(self))


class PauseList(Struct, frozen=True):
    """The pauses in effect."""

    pauses: list[PauseInfo]

    @property
    def kinds(self) -> set[str | None]:
        """The kinds that have a pause of their own."""
        return {pause.name for pause in self.pauses if pause.scope is PauseScope.KIND}

    def seen(self, kind: str) -> str:
        """Returns the fingerprint for a form that pauses or resumes a kind."""
        found = (pause for pause in self.pauses if (pause.scope, pause.name) == (PauseScope.KIND, kind))
        return fingerprint(_terms(next(found, None)))


class PausePreview(Struct, frozen=True):
    """What a pause or a resume of these jobs would do.

    The name is `unknown` if no worker, schedule or recent job has it, and `similar` may have been meant instead.
    `queued` counts up to 5,000 jobs. `held_by` has the other pauses that hold any of them.
    """

    scope: PauseScope
    name: str | None
    unknown: bool
    similar: str | None
    warning: str | None
    queued: int
    held_by: tuple[PauseTarget, ...]
    existing: PauseInfo | None


class PauseStarted(Struct, frozen=True):
    """The `plan` has the state before the pause. `unknown_kind` is its `unknown`, for a task."""

    unknown_kind: bool
    message: str
    plan: PausePreview


class PauseEnded(Struct, frozen=True):
    """`was_paused` is false if there was no such pause. `held_by` has the pauses that still hold any of the jobs."""

    was_paused: bool
    message: str
    held_by: tuple[PauseTarget, ...]


@section.operation("GET", "/pauses", role=Role.VIEWER)
async def list_pauses(call: Call, params: Params) -> PauseList:
    """List the pauses in effect. A tenant's user gets those that apply to the jobs that it can see."""

    async def load() -> PauseList:
        pauses = await Store(call.database).pauses()
        if pauses and call.user.tenant is not None:
            applying = {(PauseScope.ALL, ""), (PauseScope.TENANT, call.user.tenant)}
            applying |= {(PauseScope.KIND, kind) for kind in await _kinds_with_jobs(call)}
            if any(pause.scope is PauseScope.QUEUE for pause in pauses):
                applying |= {(PauseScope.QUEUE, one.queue) for one in (await list_queues(call, params)).queues}
            pauses = [pause for pause in pauses if (pause.scope, pause.name) in applying]
        return PauseList([_info(pause, call.user) for pause in pauses])

    return await call.cached("pauses", load)


@section.operation("GET", "/pauses/plan", role=Role.OPERATOR)
async def preview_pause(call: Call, params: PauseRef) -> PausePreview:
    """Show what a pause would hold, the pause that it would replace, and what a resume would leave paused."""
    with _pauses_for(call, params) as pauses:
        return _preview(await pauses.facts(params.target), call.user)


@section.operation("POST", "/pauses", role=Role.OPERATOR)
async def pause(call: Call, params: NewPause) -> PauseStarted:
    """Pause a task, a schedule in the code, a queue, a tenant or all jobs.

    Workers stop claiming these jobs within about a second, and running jobs continue. To shorten an existing pause or
    to change another user's note, set `replace`. Tasks and schedules have the scope `kind`. A tenant's user can pause
    only that tenant.
    """

    def check(existing: Pause | None) -> None:
        check_seen(params.seen, _terms(existing), subject="This pause")

    request = PauseRequest(params.target, call.user.name, params.note or None, params.for_s, bool(params.replace))
    with _pauses_for(call, params) as pauses:
        plan = await pauses.pause(request, check=check)
    if plan.refusal is not None:
        raise Problem(409, f"{plan.refusal} Set replace to do so.", field="replace")
    preview = _preview(plan.facts, call.user)
    if preview.name != params.name:
        call.audit["name"] = preview.name
    message = " ".join(filter(None, [preview.warning, plan.outcome]))
    return PauseStarted(preview.unknown and params.scope is PauseScope.KIND, message, preview)


@section.form(pause)
def _paused(params: NewPause, result: PauseStarted) -> Redirect:
    return Redirect(message=result.message, tone="warning" if result.plan.warning else "success")


@section.operation("DELETE", "/pauses", role=Role.OPERATOR)
async def resume(call: Call, params: SeenPause) -> PauseEnded:
    """End a pause. A tenant's user can end only a pause that a user of that tenant set."""

    def check(existing: Pause | None) -> None:
        if existing is not None:
            check_seen(params.seen, _terms(existing), subject="This pause")

    with _pauses_for(call, params) as pauses:
        result = await pauses.resume(params.target, check=check)
    target, still_held = result.target, result.backlog.still_held
    if result.ended is None:
        outcome = f"There was no pause of {target.words}.{result.hint}"
    elif still_held:
        outcome = f"The pause of {target.words} has ended."
    else:
        outcome = f"{target.subject} are resumed."
    return PauseEnded(result.ended is not None, " ".join(filter(None, [outcome, still_held])), result.backlog.held_by)


@section.form(resume)
def _resumed(params: SeenPause, result: PauseEnded) -> Redirect:
    return Redirect(message=result.message, tone="success" if result.was_paused and not result.held_by else "warning")


@section.page("/pause", role=Role.OPERATOR)
async def pause_page(call: Call, params: PauseFormParams) -> Page:
    """Asks which jobs to pause. Then it shows the plan, with the forms that pause and resume them."""
    back = params.next or ("/queues" if params.scope is PauseScope.QUEUE else "/")
    values = {"params": params, "back": back, "plan": None, "error": None}
    try:
        chosen = _chosen(params, call.user)
    except Problem as problem:
        chosen, values["error"] = None, str(problem)
    if chosen is None:
        return Page("overview/pause.html", {**values, "kinds": sorted(await _kinds_with_jobs(call))})
    with _pauses_for(call, chosen) as pauses:
        facts = await pauses.facts(chosen.target, to_resume=params.resume)
    plan = _preview(facts, call.user)
    seen = fingerprint(_terms(plan.existing))
    return Page("overview/pause.html", {**values, "plan": plan, "facts": facts, "seen": seen})


def _chosen(params: PauseFormParams, user: User) -> PauseRef | None:
    if user.tenant is not None:
        return PauseRef(scope=PauseScope.TENANT, name=user.tenant)
    return None if params.scope is None else PauseRef(scope=params.scope, name=params.name)


async def _kinds_with_jobs(call: Call) -> set[str]:
    counts = await MonitorQueries(call.database, spawn=call.spawn).counts(ended=True, viewer=call.user.viewer)
    return {count.kind for count in counts}


@contextlib.contextmanager
def _pauses_for(call: Call, params: PauseRef) -> Iterator[Pauses]:
    """Lends the pauses to a user who may change this one."""
    user = call.user
    if not user.owns(params.name if params.scope is PauseScope.TENANT else None):
        raise Problem(403, f"You can pause and resume only the tenant {user.tenant}.")
    try:
        yield Pauses(call.database, tenant=user.tenant)
    except PausedByDeployment as error:
        raise Problem(403, str(error)) from None


def _terms(pause: Pause | PauseInfo | None) -> object:
    return None if pause is None else (pause.note, pause.paused_by, pause.until)


def _preview(facts: PauseFacts, user: User) -> PausePreview:
    naming = facts.naming
    return PausePreview(
        scope=naming.target.scope,
        name=naming.target.name or None,
        unknown=not naming.is_known,
        similar=naming.similar,
        warning=naming.warning,
        queued=facts.backlog.jobs,
        held_by=facts.backlog.held_by,
        existing=None if facts.existing is None else _info(facts.existing, user),
    )


def _info(pause: Pause, user: User) -> PauseInfo:
    own = user.tenant is None or is_own_pause(pause, user.tenant)
    note, paused_by = (pause.note, pause.paused_by) if own else (None, None)
    return PauseInfo(pause.scope, pause.name or None, note, paused_by, pause.paused_at, pause.until, own)
