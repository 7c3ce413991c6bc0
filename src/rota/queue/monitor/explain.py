"""Explains the state of a job for `rota jobs why`: what blocks it, how it is running, or how it ended.

One statement, `why.sql`, reads the facts, so they are consistent with each other. The sentences are for people;
programs should rely on each blocker's `code`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from rota.formats import viewer_time
from rota.formats.durations import duration, span
from rota.formats.hints import ROTA
from rota.interfaces.commands import QueuedCall, QueuePosition
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.job import JobRow, State
from rota.queue.monitor.advice import Advice, Remedy
from rota.queue.monitor.blockers import (
    SELF_CLEARING,
    Blocker,
    blockers_of,
    largest_kinds,
    no_blocker,
    quoted,
    tries_left,
)
from rota.queue.monitor.conditions import deadline_of, key_blockers, transaction_blocker, unique_key_blocker
from rota.queue.monitor.facts import AHEAD_MAX, RIVALS_MAX, Facts, seconds_ago
from rota.queue.monitor.wait_blockers import cycle_blocker, wait_blockers
from rota.queue.monitor.waits import awaited_key

SPREAD: Final = 0.25
"""A start time estimated from the last hour's throughput is shown as a range of this fraction either way."""
_GIVE_UP_KEY: Final = frozenset({"rate", "fleet_limit", "tenant_limit"})
"""A job with one of these blockers leaves its limit key to jobs that can start, so they explain why it waits for it."""


@dataclass(frozen=True, slots=True)
class Explanation:
    """The explanation of a job's state. The attributes are keys of `rota jobs why --json`.

    Attributes:
        headline: The job's state, age, priority and tries in one line.
        gates: The job's blockers, or one entry that describes how it is running or has ended.
        line: The job's position in the queue and its estimated start. None unless it is queued and due.
        starts_in_s: The lower and upper bound of that estimate.
    """

    headline: str
    gates: Sequence[Blocker]
    line: str | None = None
    starts_in_s: tuple[float, float] | None = None


def explain(facts: Facts) -> Explanation:
    """Builds the explanation of the job in `facts`."""
    job = facts.job
    explanation = _explain_state(facts)
    gates = list(explanation.gates)
    if facts.cycle is not None:
        gates.insert(0, cycle_blocker(job, facts.cycle))
    deadline = deadline_of(job)
    if deadline is not None:
        if job.expires_at and job.expires_at <= job.now:
            # It will not start any more, so its blockers and its position do not matter.
            return Explanation(explanation.headline, [deadline])
        gates.append(deadline)
    if job.compensation_asked_at is not None and job.cancel_asked_at is None:
        gates.append(_compensating(job))
    return replace(explanation, gates=gates)


def _compensating(job: JobRow) -> Blocker:
    ago = duration(seconds_ago(job, job.compensation_asked_at))
    return Blocker(
        "compensating",
        f"It was cancelled {ago} ago, and ends once its task has compensated.",
        opens=f"To end it without compensation: {ROTA} jobs cancel {job.id} --force",
    )


def _explain_state(facts: Facts) -> Explanation:
    if facts.job.state is not State.QUEUED:
        return _explain_running_or_ended(facts)
    if facts.waiting is not None or facts.job_ahead is not None or awaited_key(facts.job):
        return _explain_waiting(facts)
    return _explain_queued(facts)


def _explain_waiting(facts: Facts) -> Explanation:
    """Explains a queued job that waits at a step, for other jobs or for a key."""
    # Slots that are full now may be free when its wait ends, so such blockers are left out.
    left_out = SELF_CLEARING
    if facts.job.key_stage == "limit":
        left_out = SELF_CLEARING - _GIVE_UP_KEY
    lasting = [blocker for blocker in blockers_of(facts) if blocker.code not in left_out]
    waits = list(key_blockers(facts) if facts.waiting is None else wait_blockers(facts, facts.waiting))
    if facts.job_ahead is not None:
        waits.append(unique_key_blocker(facts.job_ahead))
    return Explanation(headline(facts.job, waiting=True), [*waits, *lasting])


def _explain_queued(facts: Facts) -> Explanation:
    job = facts.job
    blockers = list(blockers_of(facts))
    if facts.transactions:
        blockers.append(transaction_blocker(facts.transactions))
    gates = blockers or [no_blocker(facts)]
    if job.run_after > job.now:
        return Explanation(headline(job), gates)
    position, starts_in_s = _position(facts, blockers)
    if any(blocker.code not in SELF_CLEARING for blocker in blockers):
        starts_in_s = None
    return Explanation(headline(job), gates, position, starts_in_s)


def _explain_running_or_ended(facts: Facts) -> Explanation:
    job = facts.job
    gates = []
    if job.state is State.LEASED:
        gates.append(_running(facts))
    else:
        gates.append(_ended(job, _retry_advice(facts)))
    if facts.unread:
        words = f"It left {_counted(facts.unread, 'message')} unread."
        gates.append(Blocker("unread_messages", words, opens=f"{ROTA} jobs show {job.id}"))
    if facts.end.blocks_key:
        skip = f"To let the next job start without it: {ROTA} jobs skip {job.id}"
        gates.append(Blocker("blocks_key", "It blocks the later jobs of its order key.", opens=skip))
    return Explanation(headline(job), gates)


def headline(job: JobRow, *, waiting: bool = False) -> str:
    """Summarizes a job's state, age, priority, tenant and tries in one line."""
    if waiting:
        state = f"waiting, added {duration(seconds_ago(job, job.created_at))} ago"
    elif job.state is State.QUEUED:
        state = f"queued for {duration(seconds_ago(job, job.created_at))}"
    elif job.state is State.LEASED:
        state = f"running for {duration(seconds_ago(job, job.started_at))}"
    else:
        state = f"{job.state} {duration(seconds_ago(job, job.finished_at))} ago"
    line = f"{state}, priority {job.priority}"
    if job.tenant is not None:
        line += f", tenant {job.tenant}"
    if job.tries:
        line += f", tries {job.tries}"
        if job.max_tries is not None:
            line += f" of {job.max_tries}"
    return line


def _counted(count: int, noun: str) -> str:
    """Formats a number with its noun: `1 job`, `1,200 jobs`."""
    if count == 1:
        return f"1 {noun}"
    return f"{count:,} {noun}s"


# The position of a queued job


def _position(facts: Facts, blockers: Sequence[Blocker]) -> tuple[str, tuple[float, float] | None]:
    """Returns the job's position in words, and the bounds of its estimated start if there are any."""
    if any(blocker.code == "concurrency" for blocker in blockers):
        words, starts_in_s = _position_among_kinds(facts)
    else:
        words, starts_in_s = _position_in_kind(facts)
    place = facts.place
    if place is not None:
        words += f" In the queue for exec server slots: {describe_exec_position(place)}."
        if starts_in_s is None and place.eta_low_s is not None and place.eta_high_s is not None:
            starts_in_s = place.eta_low_s, place.eta_high_s
    return words, starts_in_s


def _position_among_kinds(facts: Facts) -> tuple[str, tuple[float, float] | None]:
    """Returns the position of a job that competes with other kinds for the concurrency of its workers."""
    if not facts.rivals:
        sharing = "Tasks with jobs of the same priority share the free slots."
        if not facts.ahead:
            return f"It is the next job of its task. {sharing}", None
        words, starts_in_s = _position_in_kind(facts)
        return f"{words} {sharing}", starts_in_s

    counts = {rival.kind: rival.jobs for rival in facts.rivals}
    words = "Ahead of it: "
    if max(counts.values()) >= RIVALS_MAX or facts.ahead >= AHEAD_MAX:
        words += "at least "
    if facts.ahead:
        words += f"{facts.ahead:,} of its task, and "
    words += f"{_counted(sum(counts.values()), 'job')} of higher priority in other tasks: {largest_kinds(counts)}."
    # There is no estimate, because the throughput of its own kind does not show how long the others will take.
    return words, None


def _position_in_kind(facts: Facts) -> tuple[str, tuple[float, float] | None]:
    if not facts.ahead:
        return "It is next in the queue.", None
    jobs = f"{facts.ahead:,} or more jobs" if facts.ahead >= AHEAD_MAX else _counted(facts.ahead, "job")
    if facts.ahead_higher:
        jobs += f" ({facts.ahead_higher:,} of higher priority)"
    words = f"Ahead of it: {jobs}."
    if not facts.ended or facts.ended_s <= 0:
        return f"{words} No job of its task ended in the last hour, so its start cannot be estimated.", None
    middle_s = facts.ahead * facts.ended_s / facts.ended
    low_s = middle_s * (1 - SPREAD)
    high_s = middle_s * (1 + SPREAD)
    return f"{words} At the last hour's throughput it starts in {span(low_s, high_s)}.", (low_s, high_s)


def describe_exec_position(place: QueuePosition) -> str:
    """Describes a position in the queue for exec server slots."""
    if place.eta_low_s is None or place.eta_high_s is None:
        estimate = "the wait cannot be estimated yet"
    else:
        estimate = f"its turn comes in {span(place.eta_low_s, place.eta_high_s)}"
    if not place.ahead:
        return f"it is next; {estimate}"
    calls = "1 call is" if place.ahead == 1 else f"{place.ahead:,} calls are"
    words = f"{calls} ahead of it"
    if place.unclaimed:
        words += f" ({place.unclaimed:,} from jobs that no worker has claimed yet)"
    return f"{words}; {estimate}"


# Running and ended jobs


def _running(facts: Facts) -> Blocker:
    job = facts.job
    lease_left_s = -seconds_ago(job, job.lease_until)
    progress_s = seconds_ago(job, job.heartbeat_at)
    details = [f"Last progress {duration(progress_s)} ago."]
    if job.cancel_asked_at is not None:
        details.append(f"Cancellation was requested {duration(seconds_ago(job, job.cancel_asked_at))} ago.")
    if lease_left_s < 0:
        return _lease_expired(facts, -lease_left_s, details)
    assert job.lease_until is not None, "a running job has a lease"
    details.append(
        f"The lease lasts until {viewer_time.clock(job.lease_until)}. Unless it is renewed, the job stops within "
        f"{duration(lease_left_s)}, and {_after_stall(job)}."
    )
    details += [_describe_call(call) for call in facts.calls]
    if facts.holder_seen_s is None:
        details.append("That worker is not registered: it may have died.")
    elif facts.holder_seen_s > LIVE_S:
        details.append(f"That worker was last seen {duration(facts.holder_seen_s)} ago: it may have died.")
    state = "prefetched, and waits for a free slot or a rate limit" if facts.is_prefetched else "running"
    return Blocker("running", f"It is {state} on {job.leased_by}.", details, f"To stop it: {ROTA} jobs cancel {job.id}")


def _lease_expired(facts: Facts, expired_s: float, details: Sequence[str]) -> Blocker:
    job = facts.job
    expired = f"Its lease, held by {job.leased_by}, expired {duration(expired_s)} ago"
    has_tries_left = job.tries < (job.max_tries or 1)
    if has_tries_left or job.cancel_asked_at is not None:
        start_one = "Start a worker: every worker recovers expired leases of all tasks."
        return Blocker("overdue", f"{expired}, and no worker has requeued it.", details, opens=start_one)

    words = f"{expired} on its last try. Only a worker that runs task {job.kind} can mark it as failed"
    # A worker that was killed still counts as live for a while.
    if any(not worker.draining and worker.holder != job.leased_by for worker in facts.takers):
        return Blocker("overdue", f"{words}.", details, opens="Such a worker is live. If this persists, check its log.")
    note = f"Start a worker that runs {job.kind}, or cancel the job"
    advice = Advice(f"{note}: {ROTA} jobs cancel {job.id}", Remedy("cancel", ids=[job.id]), note=f"{note}.")
    return Blocker("overdue", f"{words}, and no other live worker runs that task.", details, opens=advice)


def _after_stall(job: JobRow) -> str:
    if job.max_tries is None:
        return "it gets another try"
    if job.tries >= job.max_tries:
        return "it fails, because this is its last try"
    return f"it gets another try; {tries_left(job)}"


def _retry_advice(facts: Facts) -> str:
    job = facts.job
    end = facts.end
    if job.place != "worker":
        return "A runner job is not retried: create a new one."
    if end.duplicate is not None:
        return f"It cannot be retried while job {end.duplicate} has its unique key."
    if end.cause_is_deleted:
        return "It cannot be retried, because a job that it runs after has been deleted. Enqueue a new one."
    if end.cause is not None:
        return f"A job that it runs after must be retried first: {ROTA} jobs why {end.cause}"
    return f"{ROTA} jobs retry {job.id}"


def _ended(job: JobRow, retry_advice: str) -> Blocker:
    ran = ""
    if job.started_at is not None and job.finished_at is not None and job.leased_by is not None:
        ran = f" It ran for {duration((job.finished_at - job.started_at).total_seconds())} on {job.leased_by}."
    if job.state is State.DONE:
        is_superseded = job.last_error is not None and not ran
        words = "It is done: a queued job with the same key does its work." if is_superseded else f"It is done.{ran}"
        return Blocker("done", words, opens="Enqueue a new job to do it again.")

    if job.state is State.FAILED:
        was_last_try = job.max_tries is not None and job.tries >= job.max_tries
        which_try = "its last try" if was_last_try else f"try {job.tries}"
        words = f"It failed on {which_try} and will not be retried automatically."
    elif job.state is State.CANCELLED:
        words = "It was cancelled."
    else:
        words = f"It ended as {job.state}."
    reason = () if job.last_error is None else (f"Reason: {quoted(job.last_error)}",)
    return Blocker(job.state.value, words + ran, details=reason, opens=retry_advice)


def _describe_call(call: QueuedCall) -> str:
    if call.runs:
        return f"Its command {call.service} is running; it was requested {duration(call.for_s)} ago."
    words = f"It has waited {duration(call.for_s)} for a slot for {call.service}"
    if call.place is not None:
        words += f": {describe_exec_position(call.place)}"
    return f"{words}."


# JSON output


def plain(explanation: Explanation) -> Mapping[str, object]:
    """Returns the explanation as JSON values."""
    return {
        "headline": explanation.headline,
        "gates": [
            {"code": blocker.code, "words": blocker.words, "details": list(blocker.details), "opens": blocker.opens}
            for blocker in explanation.gates
        ],
        "line": explanation.line,
        "starts_in_s": explanation.starts_in_s,
    }
