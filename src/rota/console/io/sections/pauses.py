"""Pauses of a kind, a queue, a tenant or all jobs.

A tenant's user may pause only that tenant, and may end only a pause that the tenant's users set. The note and the
author of the deployment's pauses are hidden from tenants, because a note can name another tenant.
"""

from datetime import datetime
from typing import Annotated, Final

from msgspec import Meta, Struct

from rota.console.access import Role, User
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.queues import list_queues
from rota.console.models.job_actions import check_queue
from rota.console.parameters import ExactName, Params
from rota.console.problems import Problem, invalid
from rota.console.views import Page, Redirect
from rota.formats.vocabulary import label
from rota.queue.io.store import Store
from rota.queue.io.tenant_pauses import is_own_pause, pause_own, resume_own
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.pause import FOR_S_MAX, NOTE_CHARACTERS_MAX, Pause, PauseScope

SET_BY_DEPLOYMENT: Final = "The deployment's operators have paused this tenant, and only they can change that."

section = Section("Pauses")


class PauseTarget(Params, frozen=True):
    """The jobs of one task, queue or tenant, or all jobs. `name` is the task, the queue or the tenant."""

    scope: PauseScope
    name: ExactName | None = None

    def __post_init__(self) -> None:
        if self.scope is PauseScope.ALL and self.name is not None:
            raise invalid("name", "leave it empty for all jobs, or choose another scope")
        if self.scope is not PauseScope.ALL and self.name is None:
            raise Problem(400, f"Give the name of the {label(self.scope)}.", field="name")
        if self.scope is PauseScope.QUEUE:
            check_queue("name", self.name)

    @property
    def subject(self) -> str:
        """Names the jobs, at the start of a sentence."""
        return "All jobs" if self.name is None else f"Jobs of the {label(self.scope)} {self.name}"


class NewPause(PauseTarget, frozen=True):
    """A pause. Without `for_s`, it lasts until it is resumed."""

    note: Annotated[str, Meta(max_length=NOTE_CHARACTERS_MAX)] | None = None
    for_s: Annotated[float, Meta(ge=1, le=FOR_S_MAX, extra={"duration": True})] | None = None


class PauseFormParams(Params, frozen=True):
    """The task or the queue that the form starts with."""

    kind: ExactName | None = None
    queue: ExactName | None = None


class PauseInfo(Struct, frozen=True):
    """A pause in effect. It is `own` if the caller's tenant or deployment may end it; only then is its author shown."""

    scope: PauseScope
    name: str | None
    note: str | None
    paused_by: str | None
    paused_at: datetime
    until: datetime | None
    own: bool


class PauseList(Struct, frozen=True):
    """The pauses in effect."""

    pauses: list[PauseInfo]

    @property
    def kinds(self) -> set[str | None]:
        """The kinds that have a pause of their own."""
        return {pause.name for pause in self.pauses if pause.scope is PauseScope.KIND}


class PauseStarted(Struct, frozen=True):
    """`unknown_kind` warns that no worker, schedule or recent job has the paused task."""

    unknown_kind: bool = False


class PauseEnded(Struct, frozen=True):
    """`was_paused` is false if there was no such pause."""

    was_paused: bool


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


@section.operation("POST", "/pauses", role=Role.OPERATOR)
async def pause(call: Call, params: NewPause) -> PauseStarted:
    """Pause a task, a schedule in the code, a queue, a tenant or all jobs.

    Workers stop claiming these jobs within about a second, and running jobs continue. Pausing again replaces the note
    and the end time. Tasks and schedules have the scope `kind`. A tenant's user can pause only that tenant.
    """
    _require_own(call.user, params)
    user, note = call.user, params.note or None
    if user.tenant is not None:
        if not await pause_own(call.database, user.tenant, user=user.name, note=note, for_s=params.for_s):
            raise Problem(403, SET_BY_DEPLOYMENT)
        return PauseStarted()
    is_unknown = (
        params.scope is PauseScope.KIND and params.name not in await MonitorQueries(call.database).known_kinds()
    )
    await Store(call.database).pause(
        params.scope, params.name or "", note=note, paused_by=user.name, for_s=params.for_s
    )
    return PauseStarted(unknown_kind=is_unknown)


@section.form(pause)
def _paused(params: NewPause, result: PauseStarted) -> Redirect:
    warning = " No worker or recent job has this task, so check its spelling." if result.unknown_kind else ""
    return Redirect(message=f"{params.subject} are paused. Running jobs continue.{warning}")


@section.operation("DELETE", "/pauses", role=Role.OPERATOR)
async def resume(call: Call, params: PauseTarget) -> PauseEnded:
    """End a pause. A tenant's user can end only a pause that a user of that tenant set."""
    _require_own(call.user, params)
    store, tenant = Store(call.database), call.user.tenant
    if tenant is None:
        return PauseEnded(await store.resume(params.scope, params.name or "") is not None)
    if await resume_own(call.database, tenant):
        return PauseEnded(was_paused=True)
    if any((pause.scope, pause.name) == (PauseScope.TENANT, tenant) for pause in await store.pauses()):
        raise Problem(403, SET_BY_DEPLOYMENT)
    return PauseEnded(was_paused=False)


@section.form(resume)
def _resumed(params: PauseTarget, result: PauseEnded) -> Redirect:
    return Redirect(message=f"{params.subject} are resumed." if result.was_paused else "That pause had already ended.")


@section.page("/pause", role=Role.OPERATOR)
async def pause_page(call: Call, params: PauseFormParams) -> Page:
    """Shows the form for a pause with a note and an end time."""
    return Page(
        "overview/pause.html",
        {"kind": params.kind, "queue": params.queue, "kinds": sorted(await _kinds_with_jobs(call))},
    )


async def _kinds_with_jobs(call: Call) -> set[str]:
    counts = await MonitorQueries(call.database, spawn=call.spawn).counts(ended=True, viewer=call.user.viewer)
    return {count.kind for count in counts}


def _require_own(user: User, target: PauseTarget) -> None:
    if not user.owns(target.name if target.scope is PauseScope.TENANT else None):
        raise Problem(403, f"You can pause and resume only the tenant {user.tenant}.")


def _info(pause: Pause, user: User) -> PauseInfo:
    own = user.tenant is None or is_own_pause(pause, user.tenant)
    note, paused_by = (pause.note, pause.paused_by) if own else (None, None)
    return PauseInfo(pause.scope, pause.name or None, note, paused_by, pause.paused_at, pause.until, own)
