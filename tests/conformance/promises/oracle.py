"""The manual's promises, as assertions about what callers have asked for and what workers have seen.

It knows nothing of parking, admission or holds, and does not predict which enqueues become duplicates.
"""

import json
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from rota.queue.job import ENDED, State
from tests.conformance.promises.calls import KINDS

REPLACING = ("replace", "debounce")
QUEUED_SCOPE = (*REPLACING, "merge", "queued")


@dataclass(eq=False)
class Job:
    """A job, and the calls whose work it owes."""

    id: object
    kind: str
    calls: list
    due: datetime
    """It is due at this time at the latest."""
    after: list
    options: dict
    state: State = State.QUEUED
    ended_at: datetime | None = None
    stops_at: datetime | None = None
    """Until when a worker may be running it."""
    running_limit: object = None
    """The key limit of that run, which a later duplicate does not change."""
    tenant: str | None = None
    has_turn: bool = False
    """Whether it has started and not ended since, so that the other jobs of its unique key wait."""
    may_end_as: set = field(default_factory=set)
    is_untouched: bool = True
    has_started: bool = False
    was_retried: bool = False
    was_reopened: bool = False
    """Whether it was retried after it had freed its order key."""
    was_skipped: bool = False
    result: str | None = None
    """What its successful run has returned."""
    stand_in: "Job | None" = field(default=None, repr=False)
    """The duplicate to which it has left its work."""

    @property
    def worker(self):
        """The job that does its work."""
        return self.stand_in.worker if self.stand_in else self

    @property
    def binding_calls(self):
        """Open, throttle and forever keys ask for a duplicate to be dropped with its conditions."""
        return [call for call in self.calls if not call.dropped or call.key in QUEUED_SCOPE]

    @property
    def holds_order(self):
        if self.stand_in:
            return False
        return self.state not in ENDED or (self.state is State.FAILED and not self.was_skipped)


class Oracle:
    def __init__(self, queue):
        self.queue = queue
        self.jobs = {}
        self.tenants = {}
        self.starts = []
        self.paused = set()
        self.served = set()
        self.held_keys = {}
        self.keeps_places = True

    def in_state(self, *states):
        return [job for job in self.jobs.values() if job.state in states]

    def enqueued(self, call, result):
        self.tenants[call.number] = call.tenant
        if result.created:
            after = [self.jobs[job_id] for job_id in call.after or ()]
            job = Job(result.id, call.kind, [call], call.due, after, dict(call.options))
            self.jobs[job.id] = job
            return
        job = self.jobs[result.id]
        assert call.key and call.dedupe == job.options.get("dedupe"), "a call was taken for a duplicate"
        job.is_untouched = False
        call.dropped = call.key not in (*REPLACING, "merge")
        if not call.dropped:
            assert call.kind == job.kind, f"{job} gets the arguments of another task: {call}"
            job.due = max(job.due, call.due)
            job.options |= {name: call.options[name] for name in ("queue", "key_limit") if name in call.options}
        if job.state is State.QUEUED:
            job.calls = [call] if call.key in REPLACING else [*job.calls, call]

    def twins(self, job):
        key = job.options.get("dedupe")
        return [one for one in self.in_state(State.QUEUED) if one is not job and one.options.get("dedupe") == key]

    def in_line(self, job):
        """The other jobs of its unique key, if those run one at a time."""
        if job.calls[0].key not in (*QUEUED_SCOPE, "open"):
            return []
        return [
            one for one in self.jobs.values() if one is not job and one.options.get("dedupe") == job.options["dedupe"]
        ]

    def started(self, claimed, stops_at):
        job, now = self.jobs[claimed.id], self.queue.now
        assert not job.stand_in, f"{job} runs although a duplicate does its work"
        owed = [call.number for call in job.calls if not call.dropped]
        assert json.loads(claimed.payload)["calls"] == owed, f"lost work: {job} runs with {claimed.payload}"
        assert not (broken := set(self.obstacles(job, strict=True))), f"{job} starts in spite of {broken}"
        for call in job.binding_calls:
            self.check_call(job, call)
        if job.is_untouched:
            assert job.due <= now, f"{job} starts early"
            assert now < (self.deadline(job, job.calls[0]) or stops_at), f"{job} starts after its deadline"
            self.check_turn(job)
        job.state, job.stops_at, job.has_started, job.is_untouched = State.LEASED, stops_at, True, False
        job.has_turn = True
        job.running_limit = job.options.get("key_limit")
        self.starts.append((now, job.kind, job.running_limit))

    def check_call(self, job, call):
        assert call.dropped or call.key_limit in (None, job.options.get("key_limit")), f"{call} runs without its limit"
        for other in self.jobs.values():
            if other is job or other.was_reopened:
                continue
            if other.id in (call.after or ()) and not other.was_retried:
                allowed = ENDED if call.if_failed else [State.DONE]
                assert other.state in allowed, f"{call} starts before {other}"
                assert call.if_failed or other.worker.result, f"{call} starts before the work of {other} is done"
            if call.order_key and other.holds_order:
                earlier = [one for one in other.binding_calls if one.order_key == call.order_key]
                assert all(one.number > call.number for one in earlier), f"broken order: {call} overtakes {other}"

    def check_turn(self, job):
        """No job that is free to start is ahead of this one. Jobs that share a limit key may pass its place on."""
        queued = self.in_state(State.QUEUED)
        limits = [one.options.get("key_limit") for one in queued]
        for other in queued if job.kind == "plain" and self.keeps_places else ():
            limit = other.options.get("key_limit")
            is_comparable = other.kind == job.kind and other.is_untouched and not other.after
            if is_comparable and (not limit or limits.count(limit) == 1) and not any(self.obstacles(other)):
                places = [(-one.options.get("priority", 0), one.due) for one in (job, other)]
                assert places[0] <= places[1], f"lost place: {job} starts before {other}"

    def obstacles(self, job, *, strict=False):
        """Yields the code that `why` has for each rule that may hold a job back or, if `strict`, that must."""
        now, limits, options = self.queue.now, KINDS[job.kind], job.options
        running = [one for one in self.jobs.values() if one.stops_at and one.stops_at > now]
        running += [] if strict else [one for one in self.in_state(State.LEASED) if one not in running]
        alike = [one for one in running if one.kind == job.kind and one.state is State.LEASED]
        queue, order_key, limit = options.get("queue", "default"), options.get("order_key"), options.get("key_limit")
        ordered = [one for one in self.jobs.values() if order_key and one.options.get("order_key") == order_key]
        line = [one for one in self.in_line(job) if not one.stand_in]
        found = {
            "unique_key": any(one.has_turn or (one in running and job.calls[0].key != "open") for one in line),
            "paused": self.paused & {("kind", job.kind), ("tenant", job.tenant), ("queue", queue)},
            "no_queue": queue not in self.served,
            "fleet_limit": limits.fleet and len(alike) >= limits.fleet,
            "tenant_limit": limits.tenant and job.tenant and any(one.tenant == job.tenant for one in alike),
            "rate": self.is_used_up(limits.rate, job.kind, slack=0 if strict else 1),
            "order_key": any(one in running for one in ordered),
        }
        if limit:
            places = sum(one.running_limit == limit for one in running)
            is_full = limit.concurrency and places >= limit.concurrency
            found["key_limit"] = (
                is_full or self.is_used_up(limit.rate, limit) or self.held_keys.get(limit.key, now) > now
            )
        if not strict:
            found["not_due"] = job.due > now or job in running
            found["after"] = any(one.state not in ENDED for one in job.after) or job.stand_in
            found["unique_key"] |= any(one in running or (one.state not in ENDED and one.id < job.id) for one in line)
            found["order_key"] |= any(
                one.holds_order and (one.id < job.id or job.was_reopened) for one in ordered if one is not job
            )
        return (code for code, applies in found.items() if applies)

    def is_used_up(self, rate, subject, slack=0):
        since = rate and self.queue.at(-rate.per_s - slack)
        return rate and sum(at > since and subject in subjects for at, *subjects in self.starts) >= rate.count

    def deadline(self, job, call):
        if not isinstance(call.expires, float):
            return call.expires
        ends = [one.ended_at or self.queue.now for one in job.after]
        return max(call.due, call.at, *ends) + timedelta(seconds=call.expires)

    def observe(self, rows):
        """Checks what has become of the jobs."""
        assert {row.id for row in rows} == self.jobs.keys(), "a job has vanished"
        ended = []
        for row in rows:
            job = self.jobs[row.id]
            if row.state in ENDED and job.state not in ENDED:
                job.ended_at, job.has_turn = row.finished_at, False
                ended.append(job)
            job.state, job.tenant = row.state, row.tenant
            job.is_untouched &= not any(one.was_retried for one in job.after)
            self.check_outcome(job, row)
            owners = {self.tenants[number] for number in json.loads(row.payload)["calls"]}
            assert row.tenant is None or owners == {row.tenant}, f"{row.tenant} can read the data of {owners}"
        for job in ended:
            if job.state not in job.may_end_as:
                self.check_end(job, next(row for row in rows if row.id == job.id))

    def check_outcome(self, job, seen):
        """A job's row, its result and a join report a success only after the work has succeeded."""
        if seen.state is State.DONE:
            assert job.worker.result, f"{job} is done, but its work is not"
            assert seen.result == job.worker.result, f"{job} has the wrong result {seen.result}"

    def handed_over(self, job, twin):
        """A job that was requeued waits for a duplicate instead of running again."""
        key = job.calls[0].key
        assert key in (*REPLACING, "queued") and twin in self.twins(job), f"lost work: {job}"
        assert twin.kind == job.kind, f"another task stands in for {job}"
        job.stand_in = twin
        for call in () if key in REPLACING else job.calls:
            twin.calls.append(replace(call, dropped=True, options={**call.options, "expires": None, "after": None}))
            twin.is_untouched = False

    def check_end(self, job, row):
        """A job has ended although neither its worker nor an operator has ended it."""
        if job.stand_in:
            assert job.state is job.stand_in.state, f"{job} does not end like its duplicate"
            if job.state is not State.DONE and job.calls[0].key in REPLACING:
                (newest,) = job.worker.calls
                assert json.loads(row.payload)["calls"] == [newest.number], f"a retry of {job} would be outdated"
                job.calls = [replace(job.calls[0], number=newest.number)]
        elif job.state is State.EXPIRED:
            assert not job.has_started, f"{job} expires after its start"
            for call in job.calls:
                deadline = self.deadline(job, call)
                is_late = deadline and (deadline <= self.queue.now or any(one.was_retried for one in job.after))
                assert is_late, f"expired unrun: {call} of {job}"
        elif job.state is State.CANCELLED:
            has_cause = any(one.state in ENDED and one.state is not State.DONE for one in job.after)
            assert has_cause and not job.options.get("if_failed"), f"{job} was cancelled without a cause"
        else:
            raise AssertionError(f"lost work: {job}")
