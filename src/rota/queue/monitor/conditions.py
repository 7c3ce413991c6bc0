"""Describes start conditions: for a job's details, for `rota jobs why` and for `rota doctor`."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from rota.formats.durations import duration
from rota.formats.hints import ROTA
from rota.model.ids import JobId
from rota.queue.conditions import describe_limit
from rota.queue.job import ENDED, JobRow, State
from rota.queue.monitor.advice import Advice, Remedy, see_job
from rota.queue.monitor.keys import limit_command
lazy from rota.queue.monitor.blockers import KINDS_NAMED, Blocker, future_time
lazy from rota.queue.monitor.facts import Facts, JobAhead, KeyUse, OpenTransaction
lazy from rota.queue.monitor.health import Check, Level

WAITING_MAX: Final = 10_000
"""Counting the jobs behind a failed one stops here."""


@dataclass(frozen=True, slots=True)
class BlockedKey:
    """An order key whose jobs wait behind a failed one. `total` counts all such keys."""

    key: str
    job_id: JobId
    waiting: int
    total: int
    may_retry: bool


@dataclass(frozen=True, slots=True)
class UnservedQueue:
    """A queue with due jobs of these kinds that no live worker claims. `total` counts all such queues."""

    queue: str
    kinds: Sequence[str]
    waited_s: float
    total: int


def limit_of(job: JobRow) -> str | None:
    """Formats the key limit of a job, if it has one: `shop:7 (3 at once)`."""
    if job.limit_key is None:
        return None
    limits = describe_limit(job.key_concurrency, job.key_rate_count, job.key_rate_s)
    return f"{job.limit_key} ({limits})"


def key_blockers(facts: Facts) -> Iterator[Blocker]:
    """Yields the blocker of a job that is parked for one of its keys."""
    job = facts.job
    # A job is in its own way only through a hold with an end, such as a backoff that it has asked for.
    uses = [use for use in facts.key_uses if use.id != job.id or use.until]
    if job.key_stage == "order":
        yield _order_blocker(job, uses)
    elif job.key_stage == "limit":
        yield _limit_blocker(job, uses)
    elif job.key_stage == "serial" and facts.job_ahead is None:
        yield Blocker(
            "unique_key", "The earlier job of its unique key has ended. The next poll of any worker acts on that."
        )


def unique_key_blocker(ahead: JobAhead) -> Blocker:
    """Returns the blocker of a job that waits for another one with the same unique key."""
    words = f"It waits for job {ahead.id}, because the jobs of the unique key {ahead.unique_key} run one at a time."
    states = {
        "leased": "That job is running.",
        "queued": "That job comes first, and is not running.",
        "stopping": "That job was cancelled, and may run until its lease expires.",
    }
    return Blocker("unique_key", words, details=[states[ahead.state]], opens=see_job(ahead.id))


def transaction_blocker(transactions: Sequence[OpenTransaction]) -> Blocker:
    """Returns the blocker of a job that waits for the transactions which have enqueued its unique key."""
    return Blocker(
        "open_transaction",
        "It waits for an open transaction that has enqueued a duplicate of it, or changed it.",
        details=[_describe_transaction(transaction) for transaction in transactions],
        opens="It can start after the commit or rollback.",
    )


def _describe_transaction(transaction: OpenTransaction) -> str:
    if transaction.pid is None:
        return "A prepared transaction: see pg_prepared_xacts"
    application = f" ({transaction.application})" if transaction.application else ""
    age = "" if transaction.open_s is None else f", open for {duration(transaction.open_s)}"
    return f"PostgreSQL process {transaction.pid}{application}{age}"


def _order_blocker(job: JobRow, uses: Sequence[KeyUse]) -> Blocker:
    words = f"It waits for the earlier jobs of its order key {job.order_key}."
    if not uses:
        return Blocker("order_key", words, details=[])
    first = uses[0]
    if first.id and first.state == "failed":
        words = f"Its order key {job.order_key} is blocked, because job {first.id} has failed."
        return Blocker("order_blocked", words, opens=_unblocking(first.id, may_retry=first.may_retry))
    return Blocker("order_key", words, details=[describe_use(first, job.now)], opens=see_job(first.id))


def _limit_blocker(job: JobRow, uses: Sequence[KeyUse]) -> Blocker:
    words = f"It waits for the limit of its key {limit_of(job)}."
    if not uses:
        return Blocker("key_limit", words, details=["No other job holds the key."])
    details = [describe_use(use, job.now) for use in uses]
    return Blocker("key_limit", words, details, opens=_limit_advice(job, uses))


def _limit_advice(job: JobRow, uses: Sequence[KeyUse]) -> str:
    first_in_state: dict[str, JobId | None] = {}
    for use in uses:
        first_in_state.setdefault(use.state, use.id)
    if "backoff" in first_in_state:
        return f"To end the hold early, call app.hold_key({job.limit_key!r}, for_s=0)."
    for state in ("queued", "ahead"):
        if first_in_state.get(state):
            return see_job(first_in_state[state])
    option = "--rate N/TIME" if "rate" in first_in_state else "--concurrency N"
    command = limit_command(job.limit_key or "", option)
    return Advice(f"To raise it: {command}", Remedy("key_limit", key=job.limit_key))


def deadline_of(job: JobRow) -> Blocker | None:
    """Describes the deadline of a queued job that has not started."""
    if job.expires_at is None or job.started_at is not None:
        return None
    if job.expires_at <= job.now:
        return Blocker("deadline", "Its deadline has passed, so a worker will end it as expired.")
    return Blocker("deadline", f"It expires unless it starts by {future_time(job, job.expires_at)}.")


def examine_conditions(keys: Sequence[BlockedKey], queues: Sequence[UnservedQueue]) -> Iterator[Check]:
    """Yields a problem for each of these keys and queues, and counts the others."""
    for key in keys:
        words = f"a failed job blocks {_waiting_jobs(key.waiting)} of the order key {key.key}"
        yield Check("keys", Level.PROBLEM, words, _unblocking(key.job_id, may_retry=key.may_retry))
    if keys and keys[0].total > len(keys):
        yield Check("keys", Level.PROBLEM, f"{keys[0].total:,} order keys are blocked in all")
    for one in queues:
        kinds = ", ".join(sorted(one.kinds)[:KINDS_NAMED])
        words = f"no live worker runs {kinds} in the queue {one.queue}; a job has waited {duration(one.waited_s)}"
        yield Check("queues", Level.PROBLEM, words, f"Start one: {ROTA} worker --queue {one.queue}")
    if queues and queues[0].total > len(queues):
        yield Check("queues", Level.PROBLEM, f"{queues[0].total:,} queues lack a worker in all")


def _waiting_jobs(count: int) -> str:
    if count == 1:
        return "1 job"
    if count >= WAITING_MAX:
        return f"{count:,} or more jobs"
    return f"{count:,} jobs"


def describe_skip(job: JobRow, *, skipped: bool) -> str:
    """Formats the outcome of a skip, to follow "The job"."""
    if skipped:
        return "was skipped: it stays failed, and the next job of its order key can start"
    if job.order_key is None:
        return "has no order key, so there is nothing to skip"
    if job.state is State.FAILED:
        return "has already been skipped"
    if job.state in ENDED:
        return f"is {job.state}, and does not block its order key"
    return "has not failed; cancel it to let the next job of its order key start"


def _unblocking(job_id: JobId, *, may_retry: bool) -> str:
    """Returns the advice for an order key that this failed job blocks."""
    show = Remedy("job", id=job_id)
    retry = Remedy("retry", id=job_id)
    skip = Remedy("skip", id=job_id)
    if not may_retry:
        note = "It cannot run again while another job has its unique key."
        return Advice(f"{note} Skip it with {ROTA} jobs skip {job_id}", show, skip, note=note)
    text = f"Run it again with {ROTA} jobs retry {job_id}, or skip it with {ROTA} jobs skip {job_id}"
    return Advice(text, show, retry, skip)


def describe_use(use: KeyUse, now: datetime) -> str:
    """Formats what holds a key, as a sentence."""
    holder = f"Job {use.id}" if use.id else "The application"
    left = ""
    if use.until is not None:
        left = duration(max(0.0, (use.until - now).total_seconds()))
    sentences = {
        "leased": f"Job {use.id} is running.",
        "queued": f"Job {use.id} has the turn, and is not running.",
        "failed": f"Job {use.id} has failed.",
        "stopping": f"Job {use.id} was cancelled, and may still run for {left}.",
        "backoff": f"{holder} holds the key back for another {left}.",
        "ahead": f"Job {use.id} is first in line, and has a lower limit.",
        "rate": f"The rate is used up. The next job can start in {left}.",
    }
    return sentences[use.state]
