"""The invariants of durable steps.

The checks keep their own record of what the database has acknowledged, and compare it with what handlers do and get.
Each failure message starts with the name of its invariant:

- replay: a recorded step never runs again, and every run gets its recorded outcome.
- outcomes: an exception in `raises` is not retried, and every run gets it with its attributes.
- again: a job has the arguments of its last `rota.Again`.
- signals: the first signal of a name is stored, and the wait gets it unless it had timed out. A signal that no
  run has received stays after `rota.Again`.
- wake-ups: a suspended job is due as soon as one of its steps can continue, and a step does not end early.
- fencing: a former holder records nothing.
- children: a spawn adds one child, and a join gets the outcomes of its jobs, even after their retention.
- after: a job starts only when the jobs of its `after` have ended, and is cancelled if one of them failed.
- retention: steps are deleted with their job.
"""

import json
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

import rota
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import ENDED, JobRow, NewJob, Outcome, State
from rota.queue.steps import (
    NEVER,
    Failed,
    Join,
    RaceWrite,
    Rejected,
    Sleep,
    Spawn,
    Step,
    StepState,
    StepType,
    StepWrite,
    Wait,
)
from tests.simulation.checks import Checks, InvariantViolation
from tests.simulation.world import Rows, World


class Declined(Exception):
    """An outcome of a step, which names the run that has raised it."""

    def __init__(self, *, epoch: int) -> None:
        super().__init__("declined")
        self.epoch = epoch


@dataclass(slots=True)
class Record:
    """What is known of one step or signal.

    Attributes:
        step: The step as the last acknowledged write returned it.
        due_at: When a sleep ends, a wait times out, or the next try may start.
        signal: The value of the signal that was accepted.
        returned_in: The epoch of the last run to which the call has returned.
        jobs: The jobs of a join.
        outcomes: Their rows when the join ended.
        key: The idempotency key that the step's function got.
    """

    step: Step | None = None
    due_at: datetime | None = None
    signal: str | None = None
    returned_in: int | None = None
    jobs: tuple[JobId, ...] = ()
    outcomes: list[JobRow] = field(default_factory=list)
    key: str | None = None

    @property
    def has_ended(self) -> bool:
        return self.step is not None and self.step.state is not StepState.WAITING


class StepChecks:
    """Checks the invariants of steps in one `World`.

    Attributes:
        rounds: How often each job has started anew with `rota.Again`.
        open_calls: The calls of each run that have not returned.
    """

    def __init__(self, world: World, checks: Checks) -> None:
        self.rounds: Counter[JobId] = Counter()
        self._world = world
        self._dependents = checks.dependents
        self._records: dict[JobId, dict[str, Record]] = defaultdict(lambda: defaultdict(Record))
        self._used_keys: set[str] = set()
        self.open_calls: dict[Lease, set[str]] = defaultdict(set)
        self._suspended: dict[JobId, tuple[str, ...]] = {}
        self._after: dict[JobId, NewJob] = {}
        self._rows: dict[JobId, JobRow] = {}
        """The last row of every job, including those that retention has deleted."""
        self._before_write: dict[JobId, Any] = {}
        world.before_statement.append(self._remember_steps)
        world.watchers.append(self._statement)

    # Handler events. A former holder may do anything, as long as it records nothing.

    def started(self, lease: Lease, *, rounds: int) -> None:
        """Checks the argument in which a handler counts its `rota.Again`."""
        if self.holds(lease) and rounds != self.rounds[lease.job_id]:
            self.fail(f"again: {lease} has the arguments of round {rounds} in round {self.rounds[lease.job_id]}")

    def calls(self, lease: Lease, name: str) -> None:
        """Records that a handler makes a step call."""
        self.open_calls[lease].add(name)

    def executes(self, lease: Lease, name: str, *, key: str) -> None:
        """Checks that the function of a step may run."""
        if not self.holds(lease):
            return
        record = self._records[lease.job_id][name]
        if record.has_ended:
            self.fail(f"replay: {lease} runs step {name} again, which is recorded as {record.step}")
        if record.due_at is not None and record.due_at > self._world.clock():
            self.fail(f"wake-ups: {lease} tries step {name} again before {record.due_at}")
        if key != record.key and (record.key is not None or key in self._used_keys):
            self.fail(f"replay: step {name} of {lease} has the wrong idempotency key")
        record.key = key

    def returned(self, lease: Lease, name: str, value: Any) -> None:
        """Checks the value that a step call has returned."""
        self.open_calls[lease].discard(name)
        if not self.holds(lease):
            return
        record = self._records[lease.job_id][name]
        step, record.returned_in = record.step, lease.epoch
        if step is None or not (record.has_ended or record.signal):
            self.fail(f"replay: {lease} continues after {name}, which is recorded as {step}")
        elif step.type is StepType.WAIT and json.dumps(value) != (record.signal or "null"):
            self.fail(f"signals: {lease} got {value!r} from {name}, but the signal was {record.signal}")
        elif step.type is StepType.STEP and json.dumps(value) != step.result:
            self.fail(f"replay: {lease} got {value!r} from {name}, which is recorded as {step}")
        elif step.type is StepType.SPAWN and value.id != step.child_id:
            self.fail(f"children: {lease} got {value} from {name}, which is recorded as {step}")
        elif step.type is StepType.JOIN:
            got = [type(one) if isinstance(one, Exception) else one for one in value]
            if got != [_joined(row) for row in record.outcomes]:
                self.fail(f"children: {lease} got {value} from {name}, but its jobs had ended as {record.outcomes}")

    def raised(self, lease: Lease, name: str, error: Exception, *, must_stop: bool) -> None:
        """Checks the exception that a step call has raised. A run that must stop may get any."""
        if must_stop or not self.holds(lease):
            return
        self.open_calls[lease].discard(name)
        record = self._records[lease.job_id][name]
        step = record.step
        if isinstance(error, rota.StepFailed | Declined) and step is not None and step.state is StepState.FAILED:
            if getattr(error, "epoch", None) != (step.epoch if _is_declined(step) else None):
                self.fail(f"outcomes: {lease} got {error!r} from {name}, which is recorded as {step}")
            return
        if type(error) not in map(_joined, record.outcomes):
            self.fail(f"{'children' if isinstance(error, rota.StepError) else 'replay'}: {name} raised {error!r}")

    def holds(self, lease: Lease, rows: Rows | None = None) -> bool:
        """Returns whether a lease is the current one of its job."""
        row = self._world.row(lease.job_id) if rows is None else rows.get(lease.job_id)
        return row is not None and row.state is State.LEASED and row.lease_epoch == lease.epoch

    def fail(self, message: str) -> None:
        """Raises the violation in the next event. Inside a handler, it would only fail a step."""

        def fail() -> None:
            raise InvariantViolation(message)

        self._world.after(0, fail)

    # Operators and senders

    def signalled(self, job_id: JobId, name: str, value: str, *, stored: bool | None) -> None:
        """Checks the answer to a signal. `stored` is None if it was refused."""
        record = self._records[job_id][name]
        timed_out = record.step is not None and record.step.state is StepState.TIMED_OUT
        if record.step is not None and record.signal is None:
            timed_out |= record.step.abandoned or (record.due_at or NEVER) < self._world.clock()
        expected = None if timed_out or self._rows[job_id].state in ENDED else record.signal is None
        if stored != expected:
            raise InvariantViolation(f"signals: the answer to {name} for {job_id} is {stored}, and not {expected}")
        if stored:
            record.signal = value
            self._wake_ups()

    def cleared(self, job_id: JobId, *, from_step: str | None = None) -> None:
        """Records that the steps of a job must run again, from one step on or from the start."""
        records = self._records[job_id]
        first = 0 if from_step is None else records[from_step].step.number
        for name, record in list(records.items()):
            if record.step is not None and record.step.number >= first:
                self._used_keys.update(filter(None, [record.key]))
                del records[name]
            else:
                record.key = None

    def recorded_steps(self, job_id: JobId) -> list[str]:
        """Returns the names of the steps of a job that the database has acknowledged."""
        return [name for name, record in self._records[job_id].items() if record.step is not None]

    # Statements

    def _remember_steps(self, name: str, args: tuple[Any, ...]) -> None:
        if name == "steps.write":
            jobs = {write.lease.job_id for write in args[0]} - {
                write.lease.job_id for write in args[0] if self.holds(write.lease)
            }
            self._before_write = {job_id: self._world.database.steps.load(job_id) for job_id in jobs}

    def _statement(self, name: str, args: tuple[Any, ...], result: Any, before: Rows, after: Rows) -> None:
        if name == "renew" or (name == "claim" and not result):
            return
        self._rows.update(after)
        match name:
            case "steps.write":
                self._writes(args[0], result, before, after)
            case "release":
                self._releases(args[0], before, after)
            case "finish":
                self._finishes(args[0], before, after)
            case "claim":
                for job in result:
                    self._suspended.pop(job.id, None)
            case "enqueue" if args[0].after and result.created:
                self._after[result.id] = args[0]
                self._dependents.add(result.id)
            case "retry" if result.outcome == "queued":
                self._retried(result.id, was_queued=before[result.id].state is State.QUEUED)
            case "prune":
                for job_id in before.keys() - after.keys():
                    if self._world.database.steps.load(job_id).steps:
                        raise InvariantViolation(f"retention: the steps of {job_id} were not deleted with it")
        if name != "steps.signal":
            self._wake_ups()
        self._predecessors()

    def _writes(self, writes: list[StepWrite], answers: list[Step | Rejected], before: Rows, after: Rows) -> None:
        for job_id, steps in self._before_write.items():
            if self._world.database.steps.load(job_id) != steps:
                raise InvariantViolation(f"fencing: a former holder changed the steps of {job_id}")
        children = set()
        for write, answer in zip(writes, answers, strict=True):
            if self.holds(write.lease, before) == (answer == Rejected()):
                raise InvariantViolation(f"fencing: the answer to {write} is {answer}")
            if isinstance(answer, Step) and not isinstance(write, RaceWrite):
                record = self._records[write.lease.job_id][write.name]
                if isinstance(write, Spawn) and record.step is None:
                    children.add(answer.child_id)
                self._written(write, answer, record)
        if after.keys() - before.keys() != children:
            raise InvariantViolation(f"children: {writes} added the jobs {after.keys() - before.keys()}")

    def _written(self, write: StepWrite, step: Step, record: Record) -> None:
        now, earlier = self._world.clock(), record.step
        # A receive that loses a race gives its message back.
        if record.has_ended and not (step.type is StepType.RECEIVE and step.abandoned):
            if (step.state, step.result, step.child_id) != (earlier.state, earlier.result, earlier.child_id):
                raise InvariantViolation(f"replay: {write} changed the recorded step {earlier} to {step}")
            return
        record.step = step
        if isinstance(write, Failed) and _is_declined(write) and write.retry_in_s is not None:
            raise InvariantViolation(f"outcomes: {write} is retried")
        if isinstance(write, Failed) and (earlier is None or step.tries > earlier.tries):
            record.due_at = _later(now, write.retry_in_s)
        elif isinstance(write, Sleep | Wait) and earlier is None:
            record.due_at = _later(now, write.duration_s if isinstance(write, Sleep) else write.timeout_s)
        elif isinstance(write, Join):
            self._dependents.add(write.lease.job_id)
            record.jobs = write.jobs
            record.outcomes = [self._rows[job_id] for job_id in write.jobs] if record.has_ended else []
        if isinstance(write, Wait) and (step.state is StepState.DONE) != (record.signal is not None):
            raise InvariantViolation(f"signals: {write} gave {step}, but the signal was {record.signal}")
        if isinstance(write, Sleep | Wait | Join) and record.has_ended != (self._continues_at(record) <= now):
            raise InvariantViolation(f"wake-ups: {write} gave {step}, but can end at {self._continues_at(record)}")

    def _releases(self, releases: Any, before: Rows, after: Rows) -> None:
        for release in releases:
            job_id = release.lease.job_id
            if not self.holds(release.lease, before):
                continue
            self._keeps_its_work(after[job_id])
            if release.waits_for and after[job_id].state is State.QUEUED:
                self._suspended[job_id] = release.waits_for
                if forgotten := self.open_calls[release.lease] - set(release.waits_for):
                    raise InvariantViolation(f"wake-ups: {release.lease} was suspended without {sorted(forgotten)}")

    def _finishes(self, finishes: Any, before: Rows, after: Rows) -> None:
        for finish in finishes:
            row = after.get(finish.lease.job_id)
            if not self.holds(finish.lease, before):
                continue
            if finish.outcome is Outcome.AGAIN and row.state is State.QUEUED:
                self._next_round(finish.lease)
            elif finish.outcome is Outcome.DONE and (unfinished := self.open_calls[finish.lease]):
                raise InvariantViolation(f"replay: {finish.lease} succeeded without {sorted(unfinished)}")

    def _next_round(self, lease: Lease) -> None:
        """Clears the steps after `rota.Again`, except for the signals of waits that a deployment has removed."""
        self.rounds[lease.job_id] += 1
        records = self._records[lease.job_id]
        stored = {step.name for step in self._world.database.steps.load(lease.job_id).steps}
        kept = {}
        for name, record in records.items():
            if record.signal is None or record.returned_in == lease.epoch:
                continue
            # An earlier run that got the signal may have ended before it could record that.
            if name in stored or (record.returned_in is None and not record.has_ended):
                kept[name] = Record(signal=record.signal)
        self.cleared(lease.job_id)
        records.update(kept)

    def _keeps_its_work(self, row: JobRow) -> None:
        has_left = row.state is State.DONE or row.id in self._world.database.rows.stand_ins
        if has_left and self.recorded_steps(row.id):
            raise InvariantViolation(f"replay: {row.id} has steps, and left the rest of its work to a duplicate")

    def _retried(self, job_id: JobId, *, was_queued: bool) -> None:
        """A retry ends each backoff. For an ended job, it may reopen a failed step, or a join with a failed job."""
        self._suspended.pop(job_id, None)
        stored = {step.name: step for step in self._world.database.steps.load(job_id).steps}
        for name, record in self._records[job_id].items():
            if record.step is not None and record.step.abandoned and name not in stored:
                # The loser of the last race runs again.
                record.step = None
            if record.step is None or name not in stored:
                continue
            failed = record.step.state is StepState.FAILED or any(r.state is not State.DONE for r in record.outcomes)
            if not was_queued and (failed or not record.has_ended) and record.step.type is not StepType.WAIT:
                record.step = stored[name]
            if record.step.type is StepType.STEP:
                record.due_at = stored[name].due_at

    def _wake_ups(self) -> None:
        now = self._world.clock()
        for job_id, names in self._suspended.items():
            row = self._rows[job_id]
            if row.state is State.QUEUED:
                due_at = min(self._continues_at(self._records[job_id][name]) for name in names)
                if row.run_after > max(now, due_at):
                    raise InvariantViolation(f"wake-ups: {job_id} can continue at {names}, but is due {row.run_after}")

    def _continues_at(self, record: Record) -> datetime:
        if record.signal is not None or (record.jobs and all(self._rows[one].state in ENDED for one in record.jobs)):
            return self._world.clock()
        return record.due_at or NEVER

    def _predecessors(self) -> None:
        for job_id, job in list(self._after.items()):
            row, states = self._rows[job_id], {self._rows[one].state for one in job.after}
            if row.state is State.CANCELLED:
                continue
            if states & {State.FAILED, State.CANCELLED} and not job.runs_after_failure:
                raise InvariantViolation(f"after: {job_id} is {row.state}, although one of its jobs did not succeed")
            if (states <= ENDED) != (row.run_after < NEVER):
                raise InvariantViolation(f"after: {job_id} is due {row.run_after}, and its jobs are {sorted(states)}")
            if states <= ENDED:
                del self._after[job_id]


def _is_declined(step: Step | Failed) -> bool:
    return (step.error_class or "").endswith(Declined.__name__)


def _later(now: datetime, seconds: float | None) -> datetime | None:
    return None if seconds is None else now + timedelta(seconds=seconds)


def _joined(row: JobRow) -> Any:
    """Returns what a join gives for a job: its result, or the class of its error."""
    if row.state is State.DONE:
        return json.loads(row.result)
    return rota.JobCancelled if row.state is State.CANCELLED else rota.JobFailed
