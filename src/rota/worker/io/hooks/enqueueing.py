"""Runs the enqueue middleware around the enqueue of jobs."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final

from msgspec import structs

from rota.errors import EnqueueError
from rota.formats.durations import Duration
from rota.model.stored_options import OPTIONS
from rota.queue.arguments import metadata as job_metadata
from rota.queue.arguments.after import After, IfFailed
from rota.queue.conditions import KeyLimit
from rota.queue.declarations.registry import Registry
from rota.queue.job import Dedupe, Enqueued, NewJob
from rota.queue.limits import Rate
from rota.queue.new_job import (
    ANY_PAYLOAD,
    KindRules,
    build_job,
    payload_of,
    values_of,
    with_key_notes,
    with_payload,
    with_tenant,
)
from rota.worker.io.hooks.calls import HookCall, run_without_loop
from rota.worker.io.hooks.registry import Hook
lazy from rota.queue.payloads.edits import edited

SLOW_S: Final = 10.0
"""A step of an enqueue middleware that takes this long is logged."""
_OPTIONS: Final = {option.name for option in OPTIONS} - {"parent", "metadata"}


@dataclass(slots=True)
class PendingJob:
    """A job that is about to be enqueued. An enqueue middleware receives it, and may change it before its `yield`.

    Changes are validated like the arguments of `App.enqueue`, which documents the options.

    Attributes:
        kind: The name of the job's task.
        payload: The job's input, as JSON values.
        priority: Jobs with a higher priority run first.
        tenant: The tenant that the job belongs to.
        dedupe: The job's uniqueness key.
        run_after: The earliest time at which the job may run.
        delay_s: The same as a delay.
        max_tries: The number of tries (attempts), or None for the task's.
        timeout_s: The time limit of each try, or None for the task's.
        metadata: JSON values to store with the job, such as a request ID. Its runs find them in `ctx.metadata`.
        after: The IDs of the jobs that must have ended before this one starts.
        if_failed: What happens if one of them does not succeed: `"cancel"` or `"run"`.
        queue: The queue whose workers run the job, instead of the task's own queue.
        expires: The deadline for the job's first start, as a time or a duration.
        order_key: Jobs with this key run one at a time, in order.
        key_limit: Limits the concurrency or the rate of all jobs with its key.
    """

    kind: str
    payload: Any
    priority: int = 0
    tenant: str | None = None
    dedupe: Dedupe | None = None
    run_after: datetime | None = None
    delay_s: Duration | None = None
    max_tries: int | None = None
    timeout_s: Duration | None = None
    metadata: dict[str, Any] = field(default_factory=dict)
    after: After = ()
    if_failed: IfFailed = "cancel"
    queue: str | None = None
    expires: datetime | Duration | None = None
    order_key: str | None = None
    key_limit: KeyLimit | None = None


@dataclass(slots=True)
class Enqueueing:
    """The jobs of one enqueue as the middleware left them, and their results. A job without an ID yet has none."""

    jobs: list[NewJob] = field(default_factory=list)
    results: Sequence[Enqueued] = ()


@contextmanager
def enqueueing(middleware: Sequence[Hook], jobs: Sequence[NewJob], registry: Registry) -> Iterator[Enqueueing]:
    """Enters the middleware for each job, and leaves it in reverse order when the block has enqueued the jobs.

    The middleware can replace an exception, but cannot suppress it, because the caller expects a job.
    """
    current, entered = Enqueueing(), list[tuple[HookCall, int]]()
    error: BaseException | None = None
    try:
        for index, job in enumerate(jobs):
            pending = _pending(job)
            for hook in middleware:
                entered.append((_enter(hook, pending), index))
            current.jobs.append(_changed(job, pending, registry))
        yield current
    except BaseException as raised:
        error = raised
    stored = error is None
    raised_later: BaseException | None = None
    for call, index in reversed(entered):
        result = current.results[index] if index < len(current.results) else None
        step = run_without_loop(call.finish(result, error))
        if stored:
            # The jobs exist, so the remaining middleware gets its results whatever this one raises.
            raised_later = raised_later or step.error
        else:
            error = step.error or error
    if (failure := error or raised_later) is not None:
        raise failure


def _enter(hook: Hook, pending: PendingJob) -> HookCall:
    call = HookCall(hook, pending, slow_s=SLOW_S)
    step = run_without_loop(call.step())
    if not step.yielded:
        raise step.error or EnqueueError(
            f"The {hook} ({hook.place}) returned without yielding, so nothing was enqueued. "
            "To refuse a job, raise an exception."
        )
    return call


def _pending(job: NewJob) -> PendingJob:
    # A debounce key has put its wait into `delay_s`, and does so again when the job is validated.
    debounced = job.dedupe is not None and job.dedupe.wait_s is not None
    values = values_of(job)
    rate = Rate(values["key_rate_count"], values["key_rate_s"]) if "key_rate_s" in values else None
    key, concurrency = values.get("limit_key"), values.get("key_concurrency")
    return PendingJob(
        job.kind,
        json.loads(job.payload),
        dedupe=job.dedupe,
        delay_s=None if debounced else job.delay_s,
        metadata=job_metadata.sent_metadata(job.trace),
        expires=values.get("expires_at") or values.get("expires_s"),
        key_limit=KeyLimit(key, concurrency=concurrency, rate=rate) if key else None,
        **{name: values[name] for name in values.keys() & _OPTIONS - {"delay_s"}},
    )


def _changed(job: NewJob, pending: PendingJob, registry: Registry) -> NewJob:
    """Returns the job with the changes of the middleware. An unchanged payload keeps its exact text."""
    same_payload = pending.kind == job.kind and repr(pending.payload) == repr(json.loads(job.payload))
    try:
        if not isinstance(pending.kind, str):
            raise EnqueueError(f"Invalid kind={pending.kind!r}: use the task's name.")
        payload_type = None if same_payload else registry.payload_type(pending.kind)
        changed = build_job(
            KindRules(pending.kind, lambda: payload_type),
            ANY_PAYLOAD if same_payload else pending.payload,
            job_metadata.with_metadata(job.trace, pending.metadata),
            parent=job.parent_id,
            **{name: getattr(pending, name) for name in _OPTIONS},
        )
    except EnqueueError as error:
        error.add_note(f"An enqueue middleware made this change to a job of task {job.kind!r}.")
        raise
    # The middleware has seen only the JSON, and the notes still hold for what it has left unchanged.
    text = payload_of(job) if same_payload else edited(payload_of(job), payload_of(changed))
    changed = with_payload(changed, text)
    if not same_payload or changed.dedupe != job.dedupe:
        changed = with_key_notes(changed, registry.payload_type(changed.kind), pending.payload)
    return structs.replace(
        with_tenant(changed, None),
        batch_id=job.batch_id,
        _tenant_from=job._tenant_from if changed.tenant == job.tenant else None,
        _execution_id=job._execution_id,
    )
