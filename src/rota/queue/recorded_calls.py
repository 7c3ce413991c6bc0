"""The calls that a task makes to the queue between its steps, and the records by which a replay recognizes them.

A call is known by the step that precedes it and by its arguments. It gets the reply of an equal call of an earlier run,
and each record serves one call of a run. So branches may enqueue in any order. The position of a call only shows that
a replay has made a different one. That is allowed if its keys are the same, because they decide what it repeats.

A deploy may rename a task or upgrade its arguments between two runs, in either direction. `Likeness` covers that.

A record counts only if it is as new as the outcome of its step. A step that runs again, after `rota.Again` or a manual
retry, is therefore followed by new calls, in whichever database their records are.
"""

import hashlib
import itertools
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final, Literal, Protocol
from uuid import UUID

from msgspec import Struct, structs

from rota.errors import StepError
from rota.model.ids import BatchId, JobId
from rota.model.lease import Lease
from rota.queue.job import Enqueued, NewJob

_NO_ID: Final = UUID(int=0)
_JOB_BYTES: Final = 300
"""About the memory of a job and its result, without the payload."""
NAMINGS_MAX: Final = 64
"""The most combinations of its tasks' names by which an enqueue is recognized."""


class ChangedTask(Protocol):
    """A task with `aliases` or `upgrade`."""

    @property
    def aliases(self) -> tuple[str, ...]:
        """Its former names."""

    def version(self) -> str | None:
        """Returns a text that changes with its name and its parameters, or None if it has no `upgrade`."""


class Enqueue(Struct, frozen=True):
    """Adds jobs atomically. `method` names the method of a backend. Only a batch has a follow-up.

    `changed` has the app's tasks with `aliases` or `upgrade`, by name.
    """

    method: Literal["enqueue", "enqueue_many", "enqueue_batch"]
    jobs: Sequence[NewJob]
    then: NewJob | None = None
    changed: Mapping[str, ChangedTask] = frozendict()


class Send(Struct, frozen=True):
    """Sends a signal, a message or a wake-up. `method` names the method of a backend, which takes `args`."""

    method: Literal["signal", "send", "end_sleeps"]
    job_id: JobId
    args: tuple[str | None, ...]


class Emit(Struct, frozen=True):
    """Emits a webhook event, whose `data` is JSON text. `make` and `make_sync` do that on a connection or on None."""

    type: str
    data: str
    tenant: str | None
    make: Callable[[Any], Awaitable[Reply]]
    make_sync: Callable[[Any], Reply] | None = None


Request = Enqueue | Send | Emit


class Reply(Struct, frozen=True):
    """The result of a request.

    Attributes:
        jobs, batch_id: Those of an `Enqueue`.
        was_sent: That of a `Send`.
        event_id, deliveries: Those of an `Emit`.
        proof: A job or an event that the request has added in a transaction which is not known to have committed.
    """

    jobs: Sequence[Enqueued] = ()
    batch_id: BatchId | None = None
    was_sent: bool = False
    event_id: UUID | None = None
    deliveries: int = 0
    proof: UUID | None = None


class Likeness(Struct, frozen=True):
    """How an enqueue is recognized by the code before or after a deploy.

    An upgrade cannot be reversed, and a record has no arguments to convert. So an enqueue also stands for the one at
    its position that has one of its outlines and another version.

    Attributes:
        digests: Its digests under the former names of its tasks.
        outlines: Digests without the arguments and keys, under the current and the former names.
        version: A digest of the versions of its tasks that have an `upgrade`, if any has.
        size: The number of its jobs, without the follow-up.
    """

    digests: Sequence[str] = ()
    outlines: Sequence[str] = ()
    version: str | None = None
    size: int = 0


class RecordedCall(Struct, frozen=True):
    """How a request is recorded.

    Attributes:
        lease: The run that makes it.
        after_step: The preceding step, or an empty text.
        position: Its place among the run's calls after that step, from 0.
        digest: The result of `digest_of`.
        since: The first run whose records count.
        is_strict: Whether it is an error if an earlier run has made a different call at this position.
        keys: The result of `keys_of`.
        reply: Its result, if it has been made already.
        likeness: The result of `likeness_of`.
    """

    lease: Lease
    after_step: str
    position: int
    digest: str
    since: int
    is_strict: bool = False
    keys: str | None = None
    reply: Reply | None = None
    likeness: Likeness = Likeness()


def digest_of(request: Request) -> str:
    """Identifies the work that a request asks for. Times, limits, metadata and traces may differ between runs."""
    parts: list[Any]
    if isinstance(request, Send):
        parts = [request.method, request.job_id, *request.args]
        if request.method != "end_sleeps":
            parts[3] = json.loads(parts[3])
    elif isinstance(request, Emit):
        parts = ["emit", request.type, json.loads(request.data), request.tenant]
    else:
        parts = _parts_of(request, _work_of, {})
    return _digest(parts)


def likeness_of(request: Request) -> Likeness:
    """Identifies a request across a change of its tasks."""
    if not isinstance(request, Enqueue):
        return Likeness()
    outline = _digest(_parts_of(request, _outline_of, {}))
    if not request.changed:
        return Likeness(outlines=[outline], size=len(request.jobs))
    kinds = {job.kind for job in (*request.jobs, request.then) if job is not None}
    tasks = {kind: request.changed[kind] for kind in sorted(kinds & request.changed.keys())}
    names = itertools.product(*[(kind, *task.aliases) for kind, task in tasks.items()])
    former = [dict(zip(tasks, one, strict=True)) for one in itertools.islice(names, 1, NAMINGS_MAX)]
    versions = [version for task in tasks.values() if (version := task.version()) is not None]
    return Likeness(
        digests=[_digest(_parts_of(request, _work_of, naming)) for naming in former],
        outlines=[outline, *[_digest(_parts_of(request, _outline_of, naming)) for naming in former]],
        version=_digest(versions) if versions else None,
        size=len(request.jobs),
    )


def _parts_of(request: Enqueue, describe: Callable[[NewJob], list[Any]], names: Mapping[str, str]) -> list[Any]:
    def part(job: NewJob) -> list[Any]:
        return [names.get(job.kind, job.kind), *describe(job)]

    return [request.method, [part(job) for job in request.jobs], request.then and part(request.then)]


def keys_of(request: Request) -> str | None:
    """Identifies the keys of a request that `has_keys`. Its other arguments may differ in a replay."""
    if isinstance(request, Emit) or not has_keys(request):
        return None
    if isinstance(request, Send):
        name, _value, *key = request.args
        return _digest([request.method, request.job_id, name, *key])
    keys = {(job.kind, job.tenant or "", job.dedupe.key, job.dedupe.word) for job in request.jobs if job.dedupe}
    return _digest(sorted(map(json.dumps, keys)))


def _digest(parts: Sequence[Any]) -> str:
    return hashlib.sha256(json.dumps(parts, sort_keys=True, default=str).encode()).hexdigest()[:32]


def _work_of(job: NewJob) -> list[Any]:
    key = job.dedupe and (job.dedupe.key, job.dedupe.word)
    return [json.loads(job.payload), job.tenant, key, job.parent_id, sorted(job.after)]


def _outline_of(job: NewJob) -> list[Any]:
    return [job.tenant, job.parent_id, sorted(job.after)]


def has_keys(request: Request) -> bool:
    """Returns whether keys decide what a request repeats."""
    if isinstance(request, Send):
        return request.method == "signal" or (request.method == "send" and request.args[-1] is not None)
    if isinstance(request, Emit):
        return False
    return request.then is None and all(job.dedupe is not None for job in request.jobs)


def size_of(request: Request) -> int:
    """Returns about how many bytes of memory a request and its reply take."""
    if isinstance(request, Send):
        return _JOB_BYTES + sum([len(text or "") for text in request.args])
    if isinstance(request, Emit):
        return _JOB_BYTES + len(request.data)
    return _JOB_BYTES * (len(request.jobs) + 1) + sum([len(job.payload) for job in request.jobs])


def for_later_record(request: Request, reply: Reply, *, is_uncommitted: bool) -> Reply | None:
    """Returns the reply with its proof, if it needs one. Returns None if nothing can show that it has committed.

    Args:
        request: The request.
        reply: Its reply.
        is_uncommitted: Whether it was made on the task's connection, whose transaction is still open.
    """
    if not is_uncommitted:
        return reply
    proof: UUID | None
    if isinstance(request, Send):
        proof = None
    elif isinstance(request, Emit):
        # An event without deliveries is not stored, so it does no harm to repeat it.
        proof = reply.event_id if reply.deliveries else None
    else:
        proof = next((job.id for job in reply.jobs if job.created), None)
    return None if proof is None else structs.replace(reply, proof=proof)


def postponed(request: Request) -> Reply:
    """Returns the reply to a request that is left to a later run."""
    if isinstance(request, Send):
        return Reply()
    if isinstance(request, Emit):
        return Reply(event_id=_NO_ID)
    return Reply([Enqueued(JobId(_NO_ID), created=False)] * len(request.jobs), BatchId(_NO_ID))


def encode_reply(reply: Reply) -> str:
    """Returns the JSON text that is stored."""
    jobs = [(job.id, job.created) for job in reply.jobs]
    return json.dumps([jobs, reply.batch_id, reply.was_sent, reply.event_id, reply.deliveries], default=str)


def decode_reply(text: str) -> Reply:
    """The reverse of `encode_reply`."""
    jobs, batch_id, was_sent, event_id, deliveries = json.loads(text)
    added = [Enqueued(JobId(UUID(job_id)), created) for job_id, created in jobs]
    return Reply(added, batch_id and BatchId(UUID(batch_id)), was_sent, event_id and UUID(event_id), deliveries)


def different_call(request: Request, call: RecordedCall) -> StepError:
    """Returns the error for a replay that does not repeat the call of an earlier run."""
    if isinstance(request, Send):
        what = f"call to job {request.job_id}"
    elif isinstance(request, Emit):
        what = f"webhook event {request.type!r}"
    elif request.jobs:
        what = f"enqueue of task {request.jobs[0].kind!r}"
    else:
        what = "empty batch"
    where = f"after step {call.after_step!r}" if call.after_step else "before the first step"
    advice = "Use ctx.spawn(name, task.new(…)), or make the call inside a step."
    if isinstance(request, Emit):
        advice = "Emit the event inside a step."
    if isinstance(request, Enqueue) and any(job._execution_id for job in request.jobs):
        advice = "Celery gives each call a new task ID, so make the call inside a step."
    return StepError(
        f"The {what} {where} does not match the call that an earlier run made there, so it was not made. "
        f"Outside a step, every run must make the same calls with the same arguments and keys. {advice}"
    )
