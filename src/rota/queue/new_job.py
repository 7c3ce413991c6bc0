"""Validates the arguments of an enqueue before anything is sent, and builds a `NewJob`.

The database validates jobs again (`rota.job_ok`), because they can also be enqueued in SQL.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from enum import StrEnum
from functools import lru_cache
from itertools import chain
from operator import attrgetter
from typing import Any, Final, TypedDict, Unpack

from msgspec import Struct, json, structs

from rota.errors import BatchNotFound, EnqueueError, JobNotFound, PayloadError
from rota.formats.durations import Duration, to_seconds
from rota.model.ids import BatchId, JobId
from rota.model.stored_options import LEFT_OUT, OPTIONS, refused_by
from rota.queue.arguments.after import After, IfFailed, checked_after, runs_after_failure
from rota.queue.arguments.metadata import with_metadata
from rota.queue.arguments.option_names import check_names
from rota.queue.arguments.validation import DELAY_S_MAX, FIRST, LAST, as_uuid, checked_option, is_number
from rota.queue.conditions import KeyLimit, checked_conditions
from rota.queue.job import ClaimedJob, Dedupe, Enqueued, EnqueuedBatch, NewJob, OnDuplicate, Scope
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.merging import has_list, merge_class_of, stored_rules
from rota.queue.payloads.note import parse_notes
from rota.queue.payloads.noted import noted, notes_of
from rota.queue.payloads.payload_type import UNDECLARED, PayloadType
from rota.queue.payloads.scalars import to_builtin
lazy from rota.queue.declarations.declared_options import DeclaredOptions, overridden

TENANT_MAX: Final = 200
"""The longest tenant name. It is indexed together with the kind, and PostgreSQL limits the size of index entries."""
ANY_PAYLOAD: Final[list[Any]] = []
"""The payload of a job that is built to check its options. Even a merge key accepts it."""
_ID_CHARS: Final = 40
_OPTIONS_CHARS: Final = 100
"""An estimate for the task, the keys and the other options of a job."""
_FIELDS: Final = tuple(name.lstrip("_") for name in NewJob.__struct_fields__)


class _NoTenant(StrEnum):
    NO_TENANT = ""


NO_TENANT: Final[str] = _NoTenant.NO_TENANT
"""As the `tenant` of a call, such as an enqueue, keeps it from inheriting the tenant of the running job."""


class RepeatableOptions(TypedDict, total=False):
    """The options of an enqueue that a stored schedule takes in the same form, for each of its runs."""

    priority: int
    """A 32-bit integer. Jobs with a higher priority run first."""
    queue: str | None
    """The queue whose workers (`rota worker --queue`) run the job. The default is the task's."""
    max_tries: int | None
    """The number of tries (attempts) before the job fails, 1 to 1,000. The default is the task's."""
    timeout_s: Duration | None
    """The time limit of each try, from a millisecond to a year. The default is the task's."""
    metadata: dict[str, Any] | None
    """Up to 8 KiB of JSON values, such as a request ID, which each try reads as `ctx.metadata`."""
    order_key: str | None
    """Jobs with this key run one at a time, in the order of their enqueues, across tasks and through retries. A failed
    job blocks the key until it is retried or deleted."""
    key_limit: KeyLimit | None
    """A `rota.KeyLimit`, which limits the concurrency or the rate of all jobs with its key."""


class JobOptions(RepeatableOptions, total=False):
    """The options that every way to enqueue takes."""

    tenant: str | None
    """The customer or organisation that the job belongs to, in at most 200 characters. Inside a running job, None means
    that job's tenant, and `rota.NO_TENANT` means none."""
    dedupe: Dedupe | None
    """A uniqueness (deduplication) key, from `rota.open_key` or another of the `*_key` functions. See
    docs/guide/unique-jobs.md."""
    run_after: datetime | timedelta | None
    """The earliest time at which the job may run: a `datetime` with a time zone, or a `timedelta`."""
    delay_s: Duration | None
    """The same as a delay, from 0 seconds to a hundred years, by the database's clock. It cannot be combined with
    `run_after`."""
    parent: JobId | None
    """Makes the job a child of this job, so that `cancel(parent, children=True)` cancels it too."""
    after: After
    """Up to 10,000 jobs of the same database that must have ended before this one starts (dependencies): the results of
    their enqueues, or their IDs. A duplicate does not change those of the existing job."""
    if_failed: IfFailed
    """What happens if one of them fails, is cancelled or expires. `"cancel"` cancels this job at once, and `"run"` runs
    it when all have ended."""
    expires: datetime | Duration | None
    """A deadline: a `datetime` with a time zone, or a duration from the job's start time. A job that has not started by
    then ends as expired."""


type _Declared = DeclaredOptions | None
"""An alias, because a struct evaluates its annotations, which would import the module."""


class KindRules(Struct, frozen=True):
    """What a kind's declaration requires of its jobs. Another program's kind has only a name."""

    name: str
    payload_type: Callable[[], PayloadType | None] = lambda: None
    """A function, because the handler's annotation may name a class that is defined after the handler."""
    max_tries: int | None = None
    at_most_once: bool = False
    why_no_timeout: str | None = None
    declared: _Declared = None


class ExpiredJob(NewJob, frozen=True, gc=False):
    """A job whose arguments have become invalid since an earlier run built it. Only a stored step can take it.

    Attributes:
        _reason: The message of the `PayloadError` that adding it raises.
        _path: The path of that error.
    """

    _reason: str = ""
    _path: str = "$"


def expired_job(kind: str, error: PayloadError, options: Mapping[str, Any]) -> NewJob:
    """Returns a job that raises this error if it is added."""
    job = build_job(kind, ANY_PAYLOAD, **options)
    return ExpiredJob(**structs.asdict(job), _reason=str(error), _path=error.path)


def _refuse_expired(job: NewJob) -> None:
    if isinstance(job, ExpiredJob):
        raise PayloadError(job._reason, path=job._path)


def build_job(
    target: KindRules | NewJob | str, payload: Any = None, trace: str | None = None, /, **options: Unpack[JobOptions]
) -> NewJob:
    """Validates the arguments and returns a `NewJob`. `App.enqueue` documents the payload.

    Args:
        target: The kind, usually from `Registry.resolve`. A job that is already built is returned unchanged.
        trace: The `traceparent` of the span that enqueues the job.

    Raises:
        PayloadError: The payload is invalid. The error has the path of the field.
        EnqueueError: Another argument is invalid.
        TypeError: An option is unknown.
    """
    if not options.keys() <= JobOptions.__optional_keys__:
        check_names(options, known=JobOptions, where="An enqueue", error=TypeError)
    if not isinstance(target, KindRules):
        if isinstance(target, NewJob):
            return _unchanged(target, payload, options)
        target = KindRules(target)
    if target.declared is not None:
        return _with_declared(target, target.declared, payload, trace, options)
    kind = _checked_kind(target.name)
    # Skip the checks for default values. In a bulk enqueue, the database is idle while this runs for each job.
    tenant = options.get("tenant")
    if tenant is not None and tenant is not NO_TENANT:
        tenant = to_builtin(tenant)
        check_tenant(tenant)
    priority = options.get("priority", 0)
    if type(priority) is not int or priority:
        priority = checked_option("priority", priority)
    run_after, delay_s = options.get("run_after"), options.get("delay_s")
    start, seconds = (None, None) if run_after is None and delay_s is None else checked_start(run_after, delay_s)
    if (dedupe := options.get("dedupe")) is not None:
        dedupe = _checked_dedupe(dedupe)
        seconds = seconds if dedupe.wait_s is None else _debounce_delay(dedupe.wait_s, run_after, delay_s)
    if (max_tries := options.get("max_tries")) is None:
        max_tries = target.max_tries
    elif (max_tries := checked_option("max_tries", max_tries)) != 1 and target.at_most_once:
        raise EnqueueError(f"A job of task {target.name!r} cannot have max_tries={max_tries!r}: it runs at most once.")
    timeout_s = options.get("timeout_s")
    if timeout_s is not None and target.why_no_timeout is not None:
        raise EnqueueError(f"A job of task {target.name!r} cannot have timeout_s: {target.why_no_timeout}")
    limit_s = None if timeout_s is None else checked_option("timeout_s", timeout_s)
    parent = options.get("parent")
    parent_id = None if parent is None else _parent_id(parent)
    payload_type = target.payload_type()
    text = (payload_type or UNDECLARED).encode(payload)
    after, if_failed = options.get("after"), options.get("if_failed", "cancel")
    awaited = () if after is None else checked_after(after)
    runs_anyway = if_failed != "cancel" and runs_after_failure(if_failed)
    if (metadata := options.get("metadata")) is not None:
        trace = with_metadata(trace, metadata)
    queue, expires = options.get("queue"), options.get("expires")
    order_key, key_limit = options.get("order_key"), options.get("key_limit")
    is_plain = queue is None and expires is None and order_key is None and key_limit is None
    job = NewJob(
        kind,
        text,
        priority,
        tenant,
        dedupe,
        start,
        seconds,
        max_tries,
        trace,
        parent_id,
        None,
        limit_s,
        awaited,
        runs_anyway,
        None if is_plain else checked_conditions(queue, expires, order_key, key_limit),
    )
    if type(text) is not str:
        job = with_payload(job, text)
    return job if dedupe is None else with_key_notes(job, payload_type, payload)


def _debounce_delay(wait_s: float, run_after: object, delay_s: object) -> float:
    if run_after is not None or delay_s is not None:
        raise EnqueueError("A debounce key sets the job's delay itself: leave out run_after and delay_s.")
    return wait_s


def _with_declared(
    rules: KindRules, declared: DeclaredOptions, payload: Any, trace: str | None, given: Mapping[str, Any]
) -> NewJob:
    """Builds the job of a task that declares options. They depend on the payload, so that is encoded first."""
    payload_type = rules.payload_type()
    text = (payload_type or UNDECLARED).encode(payload)
    job = without_payload(rules, declared.for_payload(text), given, trace)
    return with_key_notes(with_payload(job, text), payload_type, payload)


def without_payload(
    rules: KindRules, declared: Mapping[str, Any], given: Mapping[str, Any], trace: str | None
) -> NewJob:
    """Builds a job from the options of its task and of an enqueue, for `with_payload`. It raises like `build_job`."""
    untyped = structs.replace(rules, payload_type=lambda: None, declared=None)
    options = overridden(declared, given)
    try:
        job = build_job(untyped, ANY_PAYLOAD, trace, **options)
    except (EnqueueError, PayloadError) as error:
        build_job(untyped, ANY_PAYLOAD, trace, **given)  # This raises if the enqueue is at fault.
        raise EnqueueError(
            f"The options function of task {rules.name!r} returned an unusable option. {error}"
        ) from None
    if "priority" in declared and job.priority == 0:
        # `ctx.spawn` takes 0 for the default, and replaces it. It keeps None, which is stored as 0.
        job = structs.replace(job, priority=None)
    return structs.replace(job, _declared=tuple(name for name in declared if name not in given))


def with_payload(job: NewJob, text: str) -> NewJob:
    """Returns the job with this JSON text and its notes."""
    return structs.replace(job, payload=str(text), _payload_notes=notes_of(text))


def size_of(jobs: Sequence[NewJob]) -> int:
    """Returns about how many characters jobs take in a statement. It makes no Python call for each job."""
    texts = (filter(None, map(attrgetter(name), jobs)) for name in ("payload", "_payload_notes", "trace"))
    awaited = sum(map(len, map(attrgetter("after"), jobs)))
    return sum(map(len, chain.from_iterable(texts))) + _ID_CHARS * awaited + _OPTIONS_CHARS * len(jobs)


def payload_of(job: NewJob | ClaimedJob) -> str:
    """Returns the JSON text of a job's payload with its notes."""
    return noted(job.payload, job._payload_notes)


def with_key_notes(job: NewJob, payload_type: PayloadType | None, payload: Any) -> NewJob:
    """Returns the job with the notes that its unique key needs, if it has one.

    Raises:
        PayloadError: The job has a merge key, and its payload has no list to append to.
    """
    if job.dedupe is None:
        return job
    if job.dedupe.twin is OnDuplicate.MERGE:
        return _with_merge_rules(job, payload_type or UNDECLARED, payload)
    if payload_type is None or not payload_type.task_names:
        return job
    note = structs.replace(parse_notes(job._payload_notes), task_names=payload_type.task_names)
    return with_payload(job, noted(job.payload, note))


def _with_merge_rules(job: NewJob, payload_type: PayloadType, payload: Any) -> NewJob:
    rules = payload_type.merge_rules(payload)
    value = json.decode(job.payload)
    stored = stored_rules(rules, value, kind=job.kind)
    merge_class = merge_class_of(rules, value)
    if not (stored or merge_class or rules.limits or payload_type.has_upgrade) and has_list(value):
        return job
    note = parse_notes(job._payload_notes)
    # A payload that has passed through JSON, as in a middleware, has only its notes to show its class.
    note = structs.replace(note, merge_rules=stored, merge_class=merge_class or note.merge_class)
    note.merge_limits = rules.limits
    if payload_type.has_upgrade:
        # A mix of former and current arguments could not be converted, so only those of one version merge.
        note.merge_class = (note.merge_class or "").removesuffix(payload_type.version) + payload_type.version
    return with_payload(job, noted(job.payload, note))


def _unchanged(job: NewJob, payload: Any, options: Mapping[str, Any]) -> NewJob:
    """Returns a job that was passed instead of a kind. Raises `EnqueueError` if another argument is given."""
    _refuse_expired(job)
    if payload is not None or any(options.get(option.name) not in (None, option.default) for option in OPTIONS):
        raise EnqueueError(
            f"The job of task {job.kind!r} is already built, so it takes no payload and no options. "
            "Give them to app.new(…), or to the task's .using(…).new(…)."
        )
    return job


def values_of(job: NewJob) -> dict[str, Any]:
    """Returns what a job sets besides its payload, by the names of the SQL type `new_job` and of the columns."""
    values = {name: value for name, value in zip(_FIELDS, structs.astuple(job), strict=False) if value is not None}
    del values["payload"]
    values.pop("declared", None)
    if job._payload_notes is not None:
        values["needs"] = values.pop("payload_notes")  # see notes_of in io/postgres/fragments.sql
    if not job.after:
        values.pop("after", None)
    if values.pop("runs_after_failure", None):
        values["if_failed"] = "run"
    if key := values.pop("dedupe", None):
        values.update(dedupe_key=key.key, dedupe_scope=key.word)
        if key.window_s is not None:
            values["dedupe_window_s"] = key.window_s
    if conditions := values.pop("conditions", None):
        values |= {name: value for name, value in structs.asdict(conditions).items() if value is not None}
    return values


def with_tenant(job: NewJob, inherited: str | None) -> NewJob:
    """Returns the job as it is enqueued: with this tenant, unless it names one or `NO_TENANT`."""
    if job.tenant is NO_TENANT:
        return structs.replace(job, tenant=None)
    return job if inherited is None or job.tenant is not None else structs.replace(job, tenant=inherited)


def inheriting(job: NewJob, running: ClaimedJob | None) -> NewJob:
    """Like `with_tenant`, for the tenant of the running job. The new job records where its tenant is from."""
    if running is None or running.tenant is None or job.tenant is not None:
        return with_tenant(job, None)
    return structs.replace(job, tenant=running.tenant, _tenant_from=running._pausing_job or running.lease.job_id)


def following(follow_up: NewJob, jobs: Iterable[NewJob]) -> NewJob:
    """Returns a batch's follow-up without its inherited tenant, if it can read the results of another tenant's jobs."""
    if follow_up._tenant_from is None or all(job.tenant in (None, follow_up.tenant) for job in jobs):
        return follow_up
    return structs.replace(follow_up, tenant=None, _tenant_from=None)


def with_task(added: Enqueued, job: NewJob) -> Enqueued:
    """Makes the result of a duplicate record the task that was enqueued, unless it has one."""
    return added if added.created or added._task else structs.replace(added, _task=job.kind)


def with_tasks(added: Sequence[Enqueued], jobs: Sequence[NewJob]) -> list[Enqueued]:
    """Like `with_task`, for the results of several jobs. A repeated batch of Celery's messages has no results."""
    return list(map(with_task, added, jobs, strict=True)) if added else []


def batch_with_tasks(batch: EnqueuedBatch, jobs: Sequence[NewJob]) -> EnqueuedBatch:
    """Like `with_task`, for the jobs of a batch."""
    return EnqueuedBatch(batch.id, with_tasks(batch.jobs, jobs))


def checked_follow_up(job: NewJob) -> NewJob:
    """Returns the job, or raises `EnqueueError` if it has an option that the follow-up of a batch cannot have."""
    _refuse_expired(job)
    for name in refused_by("then", values_of(job)):
        reason = LEFT_OUT["then"][name]
        raise EnqueueError(f"The follow-up of a batch cannot have `{name}`: {reason}. {how_to_remove(name)}")
    return job


def how_to_remove(option: str) -> str:
    """Returns the advice for an option that a way to enqueue refuses."""
    return f"If the task declares it, pass task.using({option}=None).new(…)."


def checked_start(run_after: Any, delay_s: Any) -> tuple[datetime | None, float | None]:
    """Returns a job's start as a time or as a delay in seconds. Raises the errors of `check_times`."""
    if isinstance(run_after, timedelta) and delay_s is None:
        run_after, delay_s = None, run_after
    run_after, delay_s = to_builtin(run_after), to_builtin(to_seconds(delay_s))
    check_times(run_after, delay_s)
    return run_after, delay_s


def check_times(run_after: Any, delay_s: Any) -> None:
    """Raises `EnqueueError` if `run_after` or `delay_s` is invalid, or if both are given."""
    if run_after is not None:
        if delay_s is not None:
            raise EnqueueError("Give run_after or delay_s, not both.")
        if not isinstance(run_after, datetime):
            raise EnqueueError(f"Invalid run_after={run_after!r}: use a datetime with a time zone.")
        if run_after.tzinfo is None:
            raise EnqueueError("run_after has no time zone: give one, such as datetime.now(UTC) + timedelta(hours=1).")
        if not FIRST <= run_after <= LAST:
            raise EnqueueError(f"Invalid run_after={run_after}: use a time in the years 2 to 9998.")
    if delay_s is not None and not is_number(delay_s, 0, DELAY_S_MAX):
        raise EnqueueError(f"Invalid delay_s={delay_s!r}: use seconds from 0 to {DELAY_S_MAX:,}.")


@lru_cache(maxsize=256)
def _checked_kind(kind: str) -> str:
    if not kind or len(kind) > 200:
        raise EnqueueError(f"Invalid task {kind[:50]!r}: use a name of 1 to 200 characters.")
    check_text("kind", kind)
    return str.__str__(kind)


def _parent_id(parent: Any) -> JobId:
    found = as_uuid(parent)
    if found is None:
        raise EnqueueError(f"parent={parent!r} is not a job id: pass the id that enqueue returned.")
    return JobId(found)


def check_tenant(tenant: Any) -> None:
    """Raises `EnqueueError` unless this is a valid name of a tenant."""
    if not isinstance(tenant, str):
        raise EnqueueError(f"Invalid tenant={tenant!r}: use a string.")
    if len(tenant) > TENANT_MAX:
        raise EnqueueError(f"A tenant's name has at most {TENANT_MAX} characters, and {tenant[:30]!r}… has more.")
    check_text("tenant", tenant)


def _checked_dedupe(dedupe: object) -> Dedupe:
    if not isinstance(dedupe, Dedupe):
        raise EnqueueError(f"Invalid dedupe={dedupe!r}: use rota.open_key(…) or another *_key function.")
    if type(dedupe.key) is not str or dedupe.window_s is not None or dedupe.wait_s is not None:
        dedupe = replace(
            dedupe, key=to_builtin(dedupe.key), window_s=to_builtin(dedupe.window_s), wait_s=to_builtin(dedupe.wait_s)
        )
    key: object = dedupe.key
    if not isinstance(key, str):
        raise EnqueueError(f"A dedupe key must be a string, not {type(key).__name__}: use str(…).")
    if dedupe.twin is OnDuplicate.DEBOUNCE and not is_number(dedupe.wait_s, 0, DELAY_S_MAX):
        raise EnqueueError(f"Invalid wait_s={dedupe.wait_s!r} of a debounce key: give 0 to {DELAY_S_MAX:,} seconds.")
    if dedupe.scope is Scope.THROTTLE and dedupe.window_s is None:
        raise EnqueueError("A throttle key needs window_s: give a number of seconds.")
    if dedupe.cancel_running and dedupe.twin is not OnDuplicate.REPLACE:
        raise EnqueueError("Only a replace key can have cancel_running: use rota.replace_key(…).")
    check_text("dedupe key", dedupe.key)
    if not 1 <= len(dedupe.key) <= 500:
        raise EnqueueError("A dedupe key must have 1 to 500 characters.")
    if dedupe.window_s is not None and not (is_number(dedupe.window_s, 0, DELAY_S_MAX) and dedupe.window_s > 0):
        raise EnqueueError(
            f"Invalid window {dedupe.window_s!r} for a key: use more than 0 and at most {DELAY_S_MAX:,} seconds."
        )
    return dedupe


def job_id_of(value: Any) -> JobId:
    """Returns the job id for a UUID, its text, or the result of an enqueue. Raises `JobNotFound` for anything else."""
    found = as_uuid(value.id if isinstance(value, Enqueued) else value)
    if found is None:
        raise JobNotFound(f"{value!r} is not a job id: pass the result of enqueue, its id, or the id as a string.")
    return JobId(found)


def key_of(value: Any) -> Dedupe:
    """Returns a key by which a job is looked up. Raises `EnqueueError` if it is invalid."""
    if not isinstance(value, Dedupe):
        raise EnqueueError(f"{value!r:.100} is not a key: pass the job's `dedupe`, such as rota.open_key('order-7').")
    return _checked_dedupe(value)


def batch_id_of(value: Any) -> BatchId:
    """Returns the batch id for a UUID or its text. Raises `BatchNotFound` for anything else."""
    found = as_uuid(value)
    if found is None:
        raise BatchNotFound(f"{value!r} is not a batch id: pass the id that enqueue_batch returned.")
    return BatchId(found)


def checked(jobs: Iterable[Any]) -> list[NewJob]:
    """Returns the jobs as a list. Raises `EnqueueError` if any of them is not a `NewJob`."""
    given = list(jobs)
    if not set(map(type, given)) <= {NewJob}:
        invalid = next(job for job in given if type(job) is not NewJob)
        _refuse_expired(invalid)
        raise EnqueueError(f"{invalid!r} is not a NewJob: create one with app.new(task, payload).")
    return given
