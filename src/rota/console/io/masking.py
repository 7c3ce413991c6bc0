"""Masks the texts that quote hidden values, on their way to a user or to the audit log."""

import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import reduce
from typing import Any, Final
from uuid import NIL, UUID

import msgspec

from rota.console.io.call import Call
from rota.console.io.sections.jobs.lookup import JobRef
from rota.console.job_texts import Owner, owners_in, rewritten
from rota.console.parameters import Params
from rota.console.problems import Problem
from rota.io.postgres.statements import Statements
from rota.model.ids import JobId
from rota.queue.admin.hidden_fields import JobMask, PayloadMask, alerted_job
from rota.queue.monitor.fields import PLAIN
from rota.queue.monitor.health import Check
from rota.webhooks.io.client import SQL as WEBHOOK_SQL

_ID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


async def run_masked[P: Params, R](handler: Callable[[Call, P], Awaitable[R]], call: Call, params: P) -> R:
    """Runs an operation or a page, and masks its result or its `Problem`."""
    if not call.hidden.chosen or call.pool is None or not isinstance(params, JobRef):
        return await masked(call, await handler(call, params))
    # The handler may replace the job's payload, or delete the job.
    mask = await call.masks.of_job(JobId(params.id))
    try:
        return await masked(call, await handler(call, params), Owner(params.id))
    except Problem as problem:
        # Only a conflict describes the job. Another message may repeat the user's input, and would confirm a guess.
        if problem.status == 409:
            problem.args = (mask.text(str(problem)),)
        raise


async def masked[T](call: Call, value: T, owner: Owner | None = None) -> T:
    """Masks the texts of the jobs and webhook deliveries in a value. `owner` is for those that name none."""
    if not call.hidden.chosen or call.pool is None:
        return value
    owners = owners_in(value, owner)
    jobs = await call.masks.of([JobId(one.id) for one in owners if not one.is_delivery])
    deliveries = await _of_deliveries(call, [one.id for one in owners if one.is_delivery])

    def mask(one: Owner, text: str) -> str:
        return deliveries[one.id].response(text) if one.is_delivery else jobs[JobId(one.id)].text(text)

    result: T = rewritten(value, owner, mask)
    return result


async def masked_checks(call: Call, checks: list[Check]) -> list[Check]:
    """Masks each health check with the masks of all jobs that it names, because it may quote their keys."""
    if not call.hidden.chosen:
        return checks
    result = []
    for check in checks:
        ids = [JobId(UUID(found)) for found in _ID.findall(f"{check.words} {check.advice}")]
        masks = await call.masks.of(ids, whole=True)
        result.append(reduce(lambda one, mask: masked_with(mask, one), masks.values(), check))
    return result


def masked_details(call: Call, params: Params, details: Mapping[str, Any], *, done: bool) -> dict[str, Any]:
    """Masks the details of an audit entry, which may quote the job that a request names or the JSON that it sends."""
    if not call.hidden.chosen:
        return dict(details)
    fields = msgspec.structs.asdict(params).values()
    sent = [bytes(value).decode(errors="replace") for value in fields if isinstance(value, msgspec.Raw)]
    masks = [JobMask(PayloadMask(call.hidden, None), text) for text in sent]
    # A refused request may name another tenant's job, and its entry must not confirm a guess.
    if done and isinstance(params, JobRef):
        masks.append(call.masks.known(JobId(params.id)))
    result = dict(details)
    for mask in masks:
        result = masked_with(mask, result)
    return result


def masked_with[T](mask: JobMask, value: T) -> T:
    """Masks all texts in a value with one mask."""
    result: T = rewritten(value, Owner(NIL), lambda _, text: mask.text(text))
    return result


async def masked_event(call: Call, body: str) -> str:
    """Masks the body of a webhook event."""
    text = _event_mask(call, body).json(body)
    if job_id := alerted_job(body):
        return (await call.masks.of_errors([job_id], whole=True))[job_id].errors(text)
    return text


def _event_mask(call: Call, body: str) -> JobMask:
    return JobMask(PayloadMask(call.hidden, PLAIN), body)


async def _of_deliveries(call: Call, ids: Collection[UUID]) -> dict[UUID, JobMask]:
    rows = await Statements(call.database, WEBHOOK_SQL).fetch("delivery_bodies.sql", ids) if ids else []
    alerted = [alerted_job(row["body"] or "") for row in rows]
    jobs = await call.masks.of_errors([job_id for job_id in alerted if job_id])
    masks: dict[UUID, JobMask] = {}
    for row, job_id in zip(rows, alerted, strict=True):
        mask = _event_mask(call, row["body"] or "")
        masks |= dict.fromkeys(row["ids"], mask.quoting(jobs[job_id].values) if job_id else mask)
    return masks
