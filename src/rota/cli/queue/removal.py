"""`rota jobs cancel` and `rota jobs delete`, by id or by filter."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Annotated

import msgspec
from click.exceptions import Exit

from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.queue import filters
from rota.errors import SettingsError
from rota.io import terminal
from rota.io.actor import current_actor
from rota.model.ids import JobId
from rota.queue.io.store import Store
from rota.queue.job import JobRow, State
from rota.queue.payloads.codec import check_text
lazy from rota.cli.messages import warn
lazy from rota.cli.queue.by_filter import FilterCommand, print_consequences
lazy from rota.cli.queue.job_ids import find
lazy from rota.cli.queue.running import run_on_store
lazy from rota.queue.admin.actions import CHANGES, REFUSALS, Action, ActionOutcome, ActionResult, Actor
lazy from rota.queue.admin.cancel_plan import CancelPlan
lazy from rota.queue.admin.consequences import NO_EFFECTS, consequences, name_dependents, side_effect
lazy from rota.queue.admin.io.actions import JobActions
lazy from rota.queue.admin.io.cancels import read_cancel_plans
lazy from rota.queue.history.retry_plan import listed
lazy from rota.queue.io.statements import queue_statements

Ids = Annotated[list[str] | None, Argument(help="Job ids, or their first digits (8 or more).", metavar="ID…")]
Everything = Annotated[bool, Option("--all", help="Select all jobs, without a filter.")]


def cancel(  # noqa: PLR0917 - the options of a command
    ids: Ids = None,
    reason: Annotated[
        str, Option("--reason", help="The reason, which is stored with the job.", metavar="TEXT")
    ] = "Cancelled by an operator",
    children: Annotated[bool, Option("--children", help="With ids: also cancel the jobs' descendants.")] = False,
    force: Annotated[bool, Option("--force", help="With ids: skip or interrupt the jobs' compensation.")] = False,
    kind: filters.Kinds = None,
    queue: filters.Queues = None,
    state: filters.States = None,
    tenant: filters.Tenant = None,
    older: filters.Older = None,
    newer: filters.Newer = None,
    payload: filters.Payload = None,
    metadata: filters.Metadata = None,
    worker: filters.Worker = None,
    error: filters.Error = None,
    everything: Everything = False,
    yes: filters.Yes = False,
    dry_run: filters.DryRun = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Cancel jobs. A queued job is cancelled at once; a running job is cancelled when its worker has stopped it.

    A started job whose task has compensate=True first runs the steps that undo its work. The jobs that were to
    run after a cancelled job are cancelled too. --dry-run names them.

    With a filter instead of ids, this counts the matching jobs and asks for confirmation. The next run of a schedule
    in the code matches only if --task names it.
    """
    check_text("--reason", reason)
    job_filter = filters.parse_filter(
        kinds=kind,
        queues=queue,
        states=state,
        tenant=tenant,
        older=older,
        newer=newer,
        payload=payload,
        metadata=metadata,
        worker=worker,
        error=error,
    )
    check_selection(ids, filtered=job_filter != filters.Selection() or everything)
    if ids and dry_run:
        run_on_store(
            lambda store: _preview(store, Action.CANCEL, ids, children=children, force=force, as_json=as_json),
            dsn=dsn,
            schema=schema,
            ids=ids,
        )
    elif ids:
        run_on_store(
            lambda store: _cancel_each(store, ids, children=children, reason=reason, force=force, as_json=as_json),
            dsn=dsn,
            schema=schema,
            ids=ids,
        )
    elif children:
        raise SettingsError("--children works with job ids only, because the count would not include the children.")
    elif force:
        raise SettingsError("--force works with job ids only, because each job may be left with work to undo.")
    else:
        settings = read_settings(dsn=dsn, schema=schema)
        FilterCommand(Action.CANCEL, job_filter, settings, as_json, reason).run(yes=yes, dry_run=dry_run)


def delete(  # noqa: PLR0917 - the options of a command
    ids: Ids = None,
    kind: filters.Kinds = None,
    queue: filters.Queues = None,
    state: filters.States = None,
    tenant: filters.Tenant = None,
    older: filters.Older = None,
    newer: filters.Newer = None,
    payload: filters.Payload = None,
    metadata: filters.Metadata = None,
    worker: filters.Worker = None,
    error: filters.Error = None,
    everything: Everything = False,
    yes: filters.Yes = False,
    dry_run: filters.DryRun = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Delete jobs that are not running, with their tries and logs. This cannot be undone.

    With a filter instead of ids, this counts the matching jobs and asks for confirmation. With --older, queued jobs
    match only if --state names them. The next run of a schedule in the code matches only if --task names it.
    """
    job_filter = filters.parse_filter(
        kinds=kind,
        queues=queue,
        states=state,
        tenant=tenant,
        older=older,
        newer=newer,
        payload=payload,
        metadata=metadata,
        worker=worker,
        error=error,
    )
    check_selection(ids, filtered=job_filter != filters.Selection() or everything)
    if ids and dry_run:
        run_on_store(
            lambda store: _preview(store, Action.DELETE, ids, as_json=as_json), dsn=dsn, schema=schema, ids=ids
        )
    elif ids:
        run_on_store(lambda store: _delete_each(store, ids, as_json=as_json), dsn=dsn, schema=schema, ids=ids)
    else:
        settings = read_settings(dsn=dsn, schema=schema)
        FilterCommand(Action.DELETE, job_filter, settings, as_json).run(yes=yes, dry_run=dry_run)


def check_selection(ids: Sequence[str] | None, *, filtered: bool) -> None:
    """Raises `SettingsError` unless a command has either ids or a filter."""
    if ids and filtered:
        raise SettingsError("Give either job ids or a filter, not both.")
    if not ids and not filtered:
        raise SettingsError("Missing argument: give job ids, a filter such as --task or --state, or --all.")


async def _preview(
    store: Store, action: Action, ids: Sequence[str], *, children: bool = False, force: bool = False, as_json: bool
) -> None:
    found = list(await _find_all(store, ids))
    if children:
        plans = await JobActions(store.database).plan_families(found, actor=_operator(), force=force)
    else:
        fetch = queue_statements(store.database).fetch
        plans = await read_cancel_plans(fetch, action, found, actor=_operator(), force=force)
    if as_json:
        jobs = [{"id": str(plan.id), "outcome": plan.outcome} for plan in plans]
        terminal.print_json({"jobs": jobs, "consequences": msgspec.to_builtins(consequences(plans)), "dry_run": True})
        return
    for plan in plans:
        _print(f"{plan.id} {_predict(plan)}")
    print_consequences(consequences(plans))
    _print("Dry run: nothing was changed.")


def _predict(plan: CancelPlan) -> str:
    if plan.outcome in CHANGES:
        return f"would be {CHANGES[plan.outcome]}"
    return f"would be skipped: {REFUSALS[plan.outcome]}"


async def _cancel_each(
    store: Store, ids: Sequence[str], *, children: bool, reason: str, force: bool, as_json: bool
) -> None:
    found = await _find_all(store, ids)
    actions = JobActions(store.database)
    if children:
        applied = await actions.cancel_families(list(found), actor=_operator(), reason=reason, force=force)
    else:
        applied = await _cancel_when_unlocked(actions, list(found), reason=reason, force=force, as_json=as_json)
    results = {job_id: ActionResult(job_id, ActionOutcome.ENDED) for job_id in found}
    results |= {result.id: result for result in sorted(applied, key=lambda result: result.id)}
    descendants = [result for result in results.values() if result.id not in found]
    if as_json:
        terminal.print_json([await _cancel_as_json(store, result, found) for result in results.values()])
    else:
        for row in found.values():
            _print_result(results[row.id], _describe_cancel(row, results[row.id]))
        if descendants:
            _print_descendants(descendants)
    if any(results[job_id].outcome not in CHANGES for job_id in found) and not descendants:
        raise Exit(1)


async def _cancel_when_unlocked(
    actions: JobActions, ids: list[JobId], *, reason: str, force: bool, as_json: bool
) -> list[ActionResult]:
    """Cancels jobs, and waits for those that another transaction has locked."""
    results: dict[JobId, ActionResult] = {}
    while ids:
        applied = await actions.apply(Action.CANCEL, ids, actor=_operator(), reason=reason, force=force)
        ids = [result.id for result in applied if result.outcome is ActionOutcome.LOCKED]
        if ids and not results:
            warn(f"Waiting for another transaction, which has locked {listed('job', ids)}.", as_json=as_json)
        results |= {result.id: result for result in applied}
    return list(results.values())


async def _cancel_as_json(store: Store, result: ActionResult, found: Mapping[JobId, JobRow]) -> dict[str, object]:
    if result.outcome is ActionOutcome.CANCELLED:
        state = State.CANCELLED
    else:
        state = (found.get(result.id) or await find(store, str(result.id))).state
    return {"id": str(result.id), "state": state, **_dependents_as_json(result)}


def _describe_cancel(row: JobRow, result: ActionResult) -> str:
    match result.outcome:
        case ActionOutcome.CANCELLED:
            return "is cancelled"
        case ActionOutcome.STOPPING if result.compensates:
            return "was asked to compensate"
        case ActionOutcome.STOPPING:
            return f"is running on {row.leased_by or 'a worker'}, which was asked to stop it"
        case ActionOutcome.ENDED:
            return f"has already ended: {row.state}"
    return f"was not cancelled: {REFUSALS[result.outcome]}"


def _print_descendants(results: Sequence[ActionResult]) -> None:
    counts = Counter(result.outcome for result in results if not result.compensates)
    line = f"Their children: {counts[ActionOutcome.CANCELLED]} cancelled"
    line += f", {counts[ActionOutcome.STOPPING]} running and asked to stop"
    if compensating := len(results) - counts.total():
        line += f", {compensating} asked to compensate"
    _print(line)
    for sentence in name_dependents(results):
        _print(f"  {sentence}")


async def _delete_each(store: Store, ids: Sequence[str], *, as_json: bool) -> None:
    results = await JobActions(store.database).apply(Action.DELETE, await _find_all(store, ids), actor=_operator())
    if as_json:
        terminal.print_json(
            [{"id": str(one.id), "outcome": one.outcome, **_dependents_as_json(one)} for one in results]
        )
    else:
        for result in results:
            words = CHANGES.get(result.outcome) or f"not deleted: {REFUSALS[result.outcome]}"
            _print_result(result, f"was {words}")
    if any(result.outcome not in CHANGES for result in results):
        raise Exit(1)


async def _find_all(store: Store, ids: Sequence[str]) -> dict[JobId, JobRow]:
    rows = [await find(store, job_id) for job_id in ids]
    return {row.id: row for row in rows}


def _operator() -> Actor:
    return Actor(current_actor(), tenant=None)


def _dependents_as_json(result: ActionResult) -> dict[str, object]:
    return {"dependents": result.dependents} if result.dependents else {}


def _print_result(result: ActionResult, words: str) -> None:
    _print(f"{result.id} {words}{side_effect(result.outcome, 1, NO_EFFECTS.plus([result]))}")
    for sentence in (*name_dependents([result]), *result.notes):
        _print(f"  {sentence}")
    if result.compensates:
        _print("  --force ends it without compensation.")


def _print(line: str) -> None:
    terminal.out.print(terminal.plain(line), soft_wrap=True)
