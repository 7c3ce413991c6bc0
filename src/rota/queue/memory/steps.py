"""Steps and signals in memory: the equivalent of the table `steps`, its statements and the function `rota.signal`."""

import json
from collections.abc import Iterable, Sequence
from datetime import datetime

from msgspec import structs

from rota.errors import EnqueueError, JobNotFound, PayloadError, SignalRefused
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.arguments.signals import unread_problem
from rota.queue.arguments.wakes import wake_result
from rota.queue.history.retry_steps import StepChanges
from rota.queue.job import JobRow, Scope, State
from rota.queue.memory.compensation import CompensationRequest
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.handover import StandbyEnqueue, outlives, unserved
from rota.queue.memory.messages import Mailbox
from rota.queue.memory.rows import MemoryRows, after
from rota.queue.memory.serial_keys import key_cycle
from rota.queue.memory.streams import MemoryStreams
from rota.queue.payloads.noted import noted, notes_of
from rota.queue.steps import (
    LOST_WRITE,
    NAME_LENGTH_MAX,
    NEVER,
    POSTPONED,
    RESULT_BYTES_MAX,
    ROLLED_BACK,
    TIMEOUT_NAME,
    Begin,
    Close,
    Dependency,
    Discard,
    Failed,
    Interrupt,
    Join,
    Order,
    RaceWrite,
    Receive,
    Rejected,
    Restore,
    SetRivals,
    Sleep,
    Spawn,
    Step,
    StepState,
    StepType,
    StepWrite,
    StoredSteps,
    Succeeded,
    Uncommitted,
    Wait,
    unstored_step,
)

_TYPES = {
    Begin: StepType.STEP,
    Succeeded: StepType.STEP,
    Failed: StepType.STEP,
    Sleep: StepType.SLEEP,
    Wait: StepType.WAIT,
    Spawn: StepType.SPAWN,
    Join: StepType.JOIN,
    Receive: StepType.RECEIVE,
}


class MemorySteps:
    """Offers the methods of `SqlSteps` as synchronous calls. The other parts of the store call the rest."""

    def __init__(self, rows: MemoryRows, enqueuer: MemoryEnqueue, dependencies: MemoryDependencies) -> None:
        self._rows = rows
        self._enqueuer = enqueuer
        self._dependencies = dependencies
        self.streams = MemoryStreams(rows, lambda job_id: len(self._numbered(job_id)))
        self._steps: dict[JobId, dict[str, Step]] = {}
        self._generations: dict[JobId, int] = {}
        self._waits_for: dict[JobId, tuple[str, ...]] = {}
        self._mailboxes: dict[JobId, Mailbox] = {}
        self._standby: dict[JobId, list[StandbyEnqueue]] = {}
        self._joins: dict[JobId, dict[str, list[Dependency]]] = {}
        self._timed_joins: dict[JobId, dict[str, bool]] = {}
        """Whether each join has a timeout."""
        """The jobs of each join. Their outcomes are final once the join is done."""
        self.xacts: dict[JobId, dict[str, str]] = {}
        """The open transactions in which the steps of each job's last run have written."""

    # Reading

    def load(self, job_id: JobId, *, signals: bool = True, now: datetime | None = None) -> StoredSteps:
        """Returns all steps of an open or ended job."""
        at = self._rows.time(now)
        steps = sorted(self._steps.get(job_id, {}).values(), key=_load_order)
        read = [_as_read(step, at) for step in steps if signals or step.number is not None]
        return StoredSteps(read, self._generations.get(job_id, 0))

    def ended(self, job_id: JobId) -> frozenset[str]:
        """Returns the names of a job's steps that have ended."""
        steps = self._steps.get(job_id, {}).values()
        return frozenset(step.name for step in steps if step.state is not StepState.WAITING)

    def dependencies(self, job_id: JobId, name: str | None) -> list[Dependency]:
        """Returns the jobs of the join `name` in order, or with None those of the job's `after`."""
        if name is None:
            return self._dependencies.after(job_id)
        joined = self._joins.get(job_id, {}).get(name)
        if joined is None:
            return []
        if self._steps[job_id][name].state is StepState.DONE:
            return list(joined)
        return self._dependencies.outcomes(job_id, (one.id for one in joined))

    def mailbox(self, job_id: JobId) -> Mailbox:
        """Returns the messages of a job."""
        return self._mailboxes.setdefault(job_id, Mailbox())

    def waits_for(self, job_id: JobId) -> tuple[str, ...]:
        """Returns the names of the steps at which a job is suspended."""
        if job_id not in self._rows.open:
            return ()
        return self._waits_for.get(job_id, ())

    def has_steps(self, job_id: JobId) -> bool:
        """Returns whether a job has steps, so that its next run is a replay."""
        return any(step.number is not None for step in self._steps.get(job_id, {}).values())

    def has_had_steps(self, job_id: JobId) -> bool:
        """Like `has_steps`, but also true after the steps have been cleared."""
        return job_id in self._generations or self.has_steps(job_id)

    def has_progressed(self, lease: Lease) -> bool:
        """Returns whether a run has ended a step, or was the first to reach a call that waits."""
        steps = (step for step in self._steps.get(lease.job_id, {}).values() if step.epoch == lease.epoch)
        return any(step.state is not StepState.WAITING or step.type is not StepType.STEP for step in steps)

    # Writing

    def write(self, writes: Sequence[StepWrite], *, now: datetime | None = None) -> list[Step | Rejected]:
        """Stores writes of any jobs, and returns each step as it is stored afterwards, in the same order."""
        at = self._rows.time(now)
        return [self._write(write, at) for write in writes]

    def _write(self, write: StepWrite, at: datetime) -> Step | Rejected:
        row = self._rows.leased(write.lease)
        if row is None:
            return Rejected()
        steps = self._steps.setdefault(row.id, {})
        stored = steps.get(write.name)
        if isinstance(write, Restore):
            if stored is None or stored.number is None or stored.state is StepState.WAITING:
                steps[write.name] = structs.replace(write.step, epoch=row.lease_epoch, due_in_s=None)
            return write.step
        if isinstance(write, Discard):
            return _as_read(self._discard(steps, write, at), at)
        if isinstance(write, RaceWrite):
            return _as_read(_write_race(steps, write), at)

        step_type = write.called if isinstance(write, Order | Interrupt) else _TYPES[type(write)]
        step = Step(write.name, step_type, StepState.WAITING, write.number)
        if stored is not None and stored.number is not None:
            step = stored
        elif stored is not None and step_type is StepType.WAIT:
            # A signal came first. A wait receives it, and any other step replaces it.
            step = structs.replace(stored, number=write.number, epoch=row.lease_epoch, started_at=at)
        if step.type is step_type and step.state is StepState.WAITING:
            advanced = self._advance(step, write, at)
            if isinstance(advanced, Rejected):
                return advanced
            step = advanced

        step = _ordered(step, write)
        steps[write.name] = step
        if step.abandoned and step.type is StepType.RECEIVE:
            self.mailbox(row.id).put_back(step.name, steps)
        if row.dedupe_scope is Scope.QUEUED:
            self._rows.write(self._rows.open[row.id], dedupe_key=None, dedupe_scope=None)
        return _as_read(step, at)

    def _advance(self, step: Step, write: StepWrite, at: datetime) -> Step | Rejected:
        """Applies a write to a step that is new or waiting."""
        if isinstance(write, Begin):
            return _begun(step, write, at)
        if isinstance(write, Succeeded | Failed):
            return _after_try(step, write, at)
        if isinstance(write, Receive):
            return self.mailbox(write.lease.job_id).receive(step, write, at)
        is_new = step.started_at is None
        if is_new:
            step = structs.replace(step, epoch=write.lease.epoch, started_at=at, due_at=_due_at(write, at))
        if isinstance(write, Order):
            return step
        if isinstance(write, Interrupt):
            return _interrupted(step, write, at)
        if isinstance(write, Spawn):
            return self._spawn(step, write, at)
        if isinstance(write, Join):
            return self._join(step, write, at, is_new=is_new)
        if step.due_at is None or step.due_at > at:
            return step
        state = StepState.DONE if isinstance(write, Sleep) else StepState.TIMED_OUT
        return structs.replace(step, state=state, epoch=write.lease.epoch, ended_at=at)

    def _discard(self, steps: dict[str, Step], write: Discard, at: datetime) -> Step:
        """Rejects the value in a step, like the SQL function `discard_value`."""
        step = steps[write.name]
        if step.type is not write.called or step.state is not StepState.DONE:
            return step
        if step.tries < write.tries and not step.abandoned:
            self.mailbox(write.lease.job_id).reject(step, write.error)
            due_at = step.due_at
            if step.type is StepType.RECEIVE:
                due_at = at
            elif due_at is None and write.timeout_s is not None:
                due_at = after(step.started_at or at, write.timeout_s)
            steps[step.name] = structs.replace(
                step,
                state=StepState.WAITING,
                result=None,
                ended_at=None,
                turn=None,
                tries=write.tries,
                error=write.error,
                due_at=due_at,
                message_number=None,
            )
        return steps[step.name]

    def _spawn(self, step: Step, write: Spawn, at: datetime) -> Step | Rejected:
        own_key = self._rows.open[write.lease.job_id].order_key
        conditions = write.job.conditions
        if own_key is not None and conditions is not None and conditions.order_key == own_key:
            return Rejected("a child with the order_key of its parent could not start before the parent has ended")
        try:
            child = self._enqueuer.enqueue(structs.replace(write.job, parent_id=write.lease.job_id), now=at)
        except (EnqueueError, PayloadError) as error:
            return Rejected(str(error).removeprefix("rota: "))
        self._dependencies.add(write.lease.job_id, [child.id])
        result = None if child.created else "false"
        if (holder := self._dependencies.find(child.id)) is not None and holder.kind != write.job.kind:
            result = json.dumps(write.job.kind, ensure_ascii=False)
        return structs.replace(step, state=StepState.DONE, result=result, ended_at=at, child_id=child.id)

    def awaited_by(self, job_id: JobId) -> list[JobId]:
        """Returns the open jobs that a job joins without a timeout, runs after, or has left its work to."""
        awaited = self._dependencies.after(job_id)
        steps = self._steps.get(job_id, {})
        for name, outcomes in self._joins.get(job_id, {}).items():
            if self._timed_joins[job_id][name]:
                continue
            if name in steps and steps[name].state is StepState.WAITING and not steps[name].abandoned:
                awaited += outcomes
        return [one.id for one in awaited if one.id in self._rows.open]

    def _join(self, step: Step, write: Join, at: datetime, *, is_new: bool) -> Step | Rejected:
        job_id = write.lease.job_id
        joins = self._joins.setdefault(job_id, {})
        if is_new:
            if job_id in write.jobs:
                return Rejected("a job cannot join itself")
            if not write.has_timeout and (cycle := key_cycle(self._rows, job_id, write.jobs, self.awaited_by, at)):
                return Rejected(cycle)
            unknown = self._dependencies.unknown(job_id, write.jobs)
            if unknown is not None:
                return Rejected(f"there is no job {unknown}")
            self._dependencies.add(job_id, write.jobs)
            self._timed_joins.setdefault(job_id, {})[write.name] = write.has_timeout
            step = structs.replace(step, raises=write.raises)
        jobs = write.jobs if is_new else [one.id for one in joins[write.name]]
        outcomes = self._dependencies.outcomes(job_id, jobs)
        joins[write.name] = outcomes
        if any(one.state is None for one in outcomes):
            return step
        last_end, arrival = self._dependencies.last_end(job_id, jobs)
        return structs.replace(
            step, state=StepState.DONE, epoch=write.lease.epoch, ended_at=at, due_at=last_end, arrival=arrival
        )

    def replace_notes(self, lease: Lease, name: str | None, notes: str) -> None:
        """Replaces the notes of a step that is done, or with None those of the payload."""
        if self._rows.leased(lease) is None:
            return
        if name is None:
            self._rows.received_notes[lease.job_id] = notes
            return
        steps = self._steps[lease.job_id]
        if steps[name].state is StepState.DONE:
            steps[name] = structs.replace(steps[name], notes=notes)

    def check_transactions(self, lease: Lease, rolled_back: Sequence[str]) -> Uncommitted:
        """Marks the named steps. This store knows no transactions."""
        if self._rows.leased(lease) is None:
            return Uncommitted([])
        steps = self._steps.get(lease.job_id, {})
        done = [step for step in steps.values() if step.type is StepType.STEP and step.state is StepState.DONE]
        names = [step.name for step in done if step.name in rolled_back]
        for name in names:
            steps[name] = structs.replace(steps[name], error_class=LOST_WRITE, error=ROLLED_BACK)
        return Uncommitted(names)

    def roll_back(self, job_id: JobId, names: Iterable[str]) -> None:
        """Deletes the steps that were recorded in a transaction of the handler, which it has rolled back."""
        for name in names:
            self._steps[job_id].pop(name, None)

    def compensation_request(self, lease: Lease, *, handles_error: bool = False) -> str | None:
        """Records that a running job compensates, and returns the reason if it has been cancelled."""
        rows = self._rows
        row = rows.leased(lease)
        if row is None:
            return None
        if row.id not in rows.compensating:
            rows.compensating.add(row.id)
            if row.cancel_asked_at is not None:
                rows.compensation_requests[row.id] = CompensationRequest(row.last_error or "", 0)
            if row.dedupe_scope is Scope.QUEUED:
                rows.write(row, dedupe_key=None, dedupe_scope=None)
        request = rows.compensation_requests.get(row.id)
        if handles_error:
            rows.handling_errors.add(row.id)
        elif request is None:
            rows.handling_errors.discard(row.id)
        return None if request is None else request.reason

    def has_begun_compensation(self, job_id: JobId) -> bool:
        """Returns whether a cancelled job's new children undo its work, like the SQL function `compensating_since`."""
        states = [step.state for step in self.load(job_id, signals=False).steps if step.ended_at is not None]
        handles_error = job_id in self._rows.handling_errors or states[-1:] == [StepState.FAILED]
        return handles_error or StepState.CANCELLED in states

    def signal(
        self,
        job_id: JobId,
        name: str,
        value: str,
        *,
        enqueue: StandbyEnqueue | None = None,
        now: datetime | None = None,
    ) -> bool:
        """Stores a signal with a JSON value, and wakes the job if it waits for it. Returns False for a duplicate.

        Raises:
            JobNotFound: There is no such job.
            SignalRefused: The job has ended, or the wait has timed out or lost a race.
        """
        at = self._rows.time(now)
        row = self._row(job_id)
        steps = self._steps.get(job_id, {})
        step = steps.get(name) or Step(name, StepType.WAIT, StepState.WAITING)
        refusal = _refusal(row, name, value) or self._race_refusal(row, step, at) or _wait_refusal(step, at)
        if refusal is None and name not in steps:
            unreceived = [one.result or "" for one in steps.values() if one.number is None]
            refusal = unread_problem("unreceived signals", [value, *unreceived])
        if refusal is not None:
            raise SignalRefused(f"The signal {name!r} to job {job_id} was not stored: {refusal}.")
        if step.state is StepState.DONE:
            return False
        self._steps.setdefault(job_id, {})[name] = structs.replace(
            step,
            state=StepState.DONE,
            result=str(value),
            notes=notes_of(value),
            ended_at=at,
            arrival=next(self._rows.arrivals),
        )
        if enqueue is not None:
            self._keep(row, enqueue).signals.append(name)
        if name in self.waits_for(job_id):
            self._wake(job_id, at)
        return True

    def _race_refusal(self, row: JobRow, wait: Step, at: datetime) -> str | None:
        """Returns why a wait that has lost its race refuses its signal, like the SQL function `has_lost_race`."""
        if wait.type is not StepType.WAIT or wait.state is not StepState.WAITING:
            return None
        steps = self._steps.get(row.id, {})
        rivals = [steps[name] for name in wait.rivals or () if name in steps]
        is_closed = row.state is State.LEASED and wait.closed_epoch == row.lease_epoch
        if wait.abandoned or is_closed or any(self._has_won(row, rival, at) for rival in rivals):
            return "the wait for it has lost a race, or the task has cancelled it"
        return None

    def _has_won(self, row: JobRow, rival: Step, at: datetime) -> bool:
        if rival.abandoned or (TIMEOUT_NAME.search(rival.name) and not self._is_current(row, rival)):
            return False
        if rival.state is not StepState.WAITING:
            return True
        if rival.type is StepType.JOIN:
            return self._continues_at(row.id, rival.name, at) <= at
        if rival.type is StepType.RECEIVE and self.mailbox(row.id).has_message_for(rival.name):
            return True
        return rival.type is not StepType.STEP and rival.due_at is not None and rival.due_at < at

    def _is_current(self, row: JobRow, timeout: Step) -> bool:
        """An `asyncio` timeout starts again after a failed try, and new code may not have it."""
        is_running = row.state is State.LEASED
        if timeout.state is StepState.WAITING:
            return is_running or timeout.name in self.waits_for(row.id)
        return is_running and timeout.epoch == row.lease_epoch

    def send(
        self,
        job_id: JobId,
        name: str,
        value: str,
        key: str | None = None,
        *,
        enqueue: StandbyEnqueue | None = None,
        now: datetime | None = None,
    ) -> bool:
        """Stores a message with a JSON value, and wakes the job if it waits for one. Returns False for a duplicate.

        Raises:
            JobNotFound: There is no such job.
            SignalRefused: The job has ended, or has too many unread messages.
        """
        at = self._rows.time(now)
        row = self._row(job_id)
        mailbox = self.mailbox(job_id)
        if mailbox.has(name, key):
            return False
        refusal = _refusal(row, name, value) or mailbox.refusal(value)
        if refusal is not None:
            raise SignalRefused(f"The message {name!r} to job {job_id} was not stored: {refusal}.")
        if enqueue is not None:
            self._keep(row, enqueue).numbers.append(mailbox.last_number + 1)
        due = mailbox.add(name, value, key, self._steps.get(job_id, {}), at, arrival=next(self._rows.arrivals))
        if set(due) & set(self.waits_for(job_id)):
            self._wake(job_id, at)
        return True

    def _keep(self, row: JobRow, enqueue: StandbyEnqueue) -> StandbyEnqueue:
        """Stores a standby enqueue with its first message or signal, and returns it."""
        if not (enqueue.numbers or enqueue.signals):
            enqueue.last_number = self.mailbox(row.id).last_number
            enqueue.after_cancel = row.cancel_asked_at is not None or row.compensation_asked_at is not None
            self._standby.setdefault(row.id, []).append(enqueue)
        return enqueue

    def hand_over(self, row: JobRow, at: datetime) -> None:
        """Starts a successor for what a job that has just ended has not received, like the SQL function."""
        if row.id not in self._standby:
            return
        mailbox = self.mailbox(row.id)
        steps = self._steps.get(row.id, {})
        enqueues = unserved(self._standby.pop(row.id), mailbox, steps)
        left = [enqueue for enqueue in enqueues if outlives(enqueue, row.state, mailbox)]
        if not left:
            return
        first, *others = left
        after_existing = tuple(job_id for job_id in first.job.after if self._rows.find(job_id))
        job = structs.replace(first.job, batch_id=None, after=after_existing)
        try:
            successor = self._enqueuer.enqueue(job, now=at).id
        except EnqueueError:
            return  # Another tenant has taken the key, so the job keeps its unread messages.
        mailbox.move_to(self.mailbox(successor), after_number=first.last_number)
        for enqueue in left:
            enqueue.gone = self.mailbox(successor).gone
            enqueue.after_cancel = False
            self._move_signals(enqueue.signals, steps, successor, at)
        self._standby[successor] = others

    def _move_signals(self, names: Sequence[str], steps: dict[str, Step], successor: JobId, at: datetime) -> None:
        """Takes signals out of the steps of an ended job, and sends them to its successor."""
        signals = [steps.pop(name) for name in dict.fromkeys(names) if name in steps]
        for step in signals:
            self.signal(successor, step.name, noted(step.result or "null", step.notes), now=at)
            if step.number is not None:
                # The signal was stored in a wait, which stays without it.
                steps[step.name] = structs.replace(step, state=StepState.WAITING, result=None, ended_at=None)

    def _row(self, job_id: JobId) -> JobRow:
        row = self._rows.find(job_id)
        if row is None:
            raise JobNotFound(f"There is no job {job_id}. It may have ended longer ago than its retention.")
        return row

    # Suspending and waking

    def end_sleeps(self, job_id: JobId, name: str | None, *, now: datetime | None = None) -> bool:
        """Makes a sleep due now, or with None all of a job's. Returns whether one was in progress.

        Raises:
            JobNotFound: There is no such job.
        """
        if job_id in self._rows.ended:
            return wake_result(False, job_id)
        if job_id not in self._rows.open:
            return wake_result(None, job_id)
        at = self._rows.time(now)
        steps = self._steps.get(job_id, {})
        sleeps = [step for step in steps.values() if _is_sleeping(step, at)]
        if name is None:
            sleeps = [step for step in sleeps if not TIMEOUT_NAME.search(step.name)]
        else:
            sleeps = [step for step in sleeps if step.name == name]
        for step in sleeps:
            steps[step.name] = structs.replace(step, due_at=at)
            if step.name in self.waits_for(job_id):
                self._wake(job_id, at)
        return bool(sleeps)

    def suspend(self, job_id: JobId, names: tuple[str, ...], at: datetime) -> datetime:
        """Records the steps that a job waits for, and returns the time at which the first of them can continue."""
        self._waits_for[job_id] = names
        due_at = min(self._continues_at(job_id, name, at) for name in names)
        if due_at <= at:
            self._rows.wake([self._rows.open[job_id].kind], at)
        return due_at

    def resume(self, job_id: JobId) -> None:
        """Records that a job is running, and waits for nothing."""
        self._waits_for.pop(job_id, None)

    def wake_joins(self, job_id: JobId, at: datetime) -> None:
        """Makes a job due if it is suspended at a join whose jobs have all ended."""
        joins = self._joins.get(job_id, {})
        if any(self._continues_at(job_id, name, at) <= at for name in self.waits_for(job_id) if name in joins):
            self._wake(job_id, at)

    def _wake(self, job_id: JobId, at: datetime) -> None:
        row = self._rows.open[job_id]
        if row.run_after > at:
            self._rows.write(row, run_after=at)
            self._rows.wake([row.kind], at)

    def _continues_at(self, job_id: JobId, name: str, at: datetime) -> datetime:
        step = self._steps.get(job_id, {}).get(name)
        if step is None or step.state is not StepState.WAITING:
            return at
        if step.type is StepType.JOIN:
            has_open_jobs = any(one.state is None for one in self.dependencies(job_id, name))
            return NEVER if has_open_jobs else at
        if step.closed_epoch == self._rows.open[job_id].lease_epoch:
            return at
        if step.due_at is None:
            return NEVER
        return max(at, step.due_at)

    # Clearing

    def clear(self, job_id: JobId, *, from_number: int = 0, repeats: bool = True) -> None:
        """Deletes a job's steps from a position on, so that they run again. Signals that were not received stay.

        With `repeats`, the messages that the steps have received become unread.
        """
        steps = self._steps.get(job_id, {}).values()
        names = [step.name for step in steps if step.number is not None and step.number >= from_number]
        if names:
            self._delete(job_id, names, repeats=repeats)
            self._generations[job_id] = self._generations.get(job_id, 0) + 1
            self.streams.steps_cleared(job_id, self._numbered(job_id))

    def _numbered(self, job_id: JobId) -> set[str]:
        """Returns the names of the steps that the handler has reached. A signal that came early has no number."""
        return {name for name, step in self._steps.get(job_id, {}).items() if step.number is not None}

    def clear_for_again(self, job_id: JobId) -> None:
        """Clears all steps, and keeps the signals that were stored in a wait and that the handler has not received."""
        waits = [step for step in self._steps.get(job_id, {}).values() if step.type is StepType.WAIT]
        self.clear(job_id, repeats=False)
        self._rows.received_notes.pop(job_id, None)
        for step in waits:
            is_received = step.turn is not None and not step.abandoned
            if step.state is StepState.DONE and step.after_turn is not None and not is_received:
                self._steps[job_id][step.name] = _as_unreceived(step)
        if job_id in self._standby:
            self._standby[job_id] = unserved(self._standby[job_id], self.mailbox(job_id), self._steps.get(job_id, {}))

    def retry_now(self, job_id: JobId, at: datetime) -> None:
        """Ends the backoff of the steps that wait for their next try."""
        steps = self._steps.get(job_id, {})
        for name, step in steps.items():
            if step.type is StepType.STEP and step.due_at is not None:
                steps[name] = structs.replace(step, due_at=min(step.due_at, at))

    def retried(self, job_id: JobId) -> None:
        """Records that an ended job is open again."""
        self.resume(job_id)
        self.streams.retried(job_id)

    def failed_joins(self, job_id: JobId) -> dict[str, list[JobId]]:
        """Returns the joins that have returned a failure, each with the jobs that did not succeed."""
        failed = {}
        for name, joined in self._joins.get(job_id, {}).items():
            jobs = [one.id for one in joined if one.state is not State.DONE]
            if jobs and self._steps[job_id][name].state is StepState.DONE:
                failed[name] = jobs
        return failed

    def apply_changes(self, job_id: JobId, changes: StepChanges, due_at: datetime) -> None:
        """Applies the plan of a manual retry, like the SQL function `apply_step_changes`."""
        steps = self._steps.get(job_id, {})
        signals = [step for step in steps.values() if step.type is StepType.WAIT and step.state is StepState.DONE]
        for name in changes.reopened:
            steps[name] = structs.replace(
                steps[name], state=StepState.WAITING, result=None, tries=0, ended_at=None, due_at=due_at
            )
        self._delete(job_id, changes.deleted, repeats=True)
        for name in changes.restored:
            steps[name] = structs.replace(steps[name], abandoned=False, turn=None)
        for name in changes.joins:
            steps[name] = structs.replace(steps[name], state=StepState.WAITING, ended_at=None, due_at=None)
        if changes.clears_from is not None:
            self.clear(job_id, from_number=changes.clears_from)
        if changes.keeps_signals:
            for step in signals:
                if step.name not in changes.lost_waits:
                    steps.setdefault(step.name, _as_unreceived(step))

    def delete_job(self, job_id: JobId) -> None:
        """Deletes the steps, signals and dependencies of a job."""
        self._timed_joins.pop(job_id, None)
        for table in (self._steps, self._generations, self._waits_for, self._joins, self._mailboxes, self._standby):
            table.pop(job_id, None)
        self._dependencies.delete_job(job_id)
        self.streams.delete_job(job_id)
        self._rows.compensating.discard(job_id)

    def _delete(self, job_id: JobId, names: Iterable[str], *, repeats: bool = False) -> None:
        mailbox = self._mailboxes.get(job_id)
        for name in names:
            if mailbox is not None:
                if repeats or self._steps[job_id][name].turn is None:
                    mailbox.put_back(name, self._steps[job_id])
                mailbox.forget(name)
            del self._steps[job_id][name]
            self._joins.get(job_id, {}).pop(name, None)


def _load_order(step: Step) -> tuple[bool, int, str]:
    """Sorts steps by their numbers. The signals that no wait has received have none, and come last."""
    return step.number is None, step.number or 0, step.name


def _is_sleeping(step: Step, at: datetime) -> bool:
    if step.type is not StepType.SLEEP or step.state is not StepState.WAITING or step.abandoned:
        return False
    return step.due_at is not None and step.due_at > at


def _as_unreceived(wait: Step) -> Step:
    """Returns the signal in a wait, as it was stored before the wait received it."""
    return Step(
        wait.name,
        wait.type,
        wait.state,
        result=wait.result,
        notes=wait.notes,
        ended_at=wait.ended_at,
        arrival=wait.arrival,
    )


def _ordered(step: Step, write: StepWrite) -> Step:
    """Adds a step's place in the order, like the SQL function `order_step` or like order_steps.sql."""
    after_turn = write.after_turn if step.after_turn is None else step.after_turn
    if isinstance(write, Order):
        return structs.replace(
            step, turn=write.turn, after_turn=after_turn, abandoned=step.abandoned or write.abandoned
        )
    if step.abandoned:
        return step
    if step.state is StepState.WAITING:
        return structs.replace(step, turn=None, after_turn=after_turn)
    return structs.replace(step, turn=step.turn or write.turn, after_turn=after_turn)


def _write_race(steps: dict[str, Step], write: RaceWrite) -> Step:
    """Applies a write like the SQL function `write_race`. This store has no transactions that a probe could find."""
    step = steps.get(write.name)
    if step is None or step.number is None:
        return unstored_step(write)
    if isinstance(write, SetRivals):
        step = structs.replace(step, rivals=list(write.rivals))
    elif isinstance(write, Close):
        step = structs.replace(step, closed_epoch=write.lease.epoch)
    steps[write.name] = step
    return step


def _begun(step: Step, write: Begin, at: datetime) -> Step:
    if step.started_at is not None:
        return step
    return structs.replace(
        step, epoch=write.lease.epoch, started_at=at, due_at=at, missed_turn=write.missed_turn, follows_failure=True
    )


def _interrupted(step: Step, write: Interrupt, at: datetime) -> Step:
    if not step.abandoned:
        step = structs.replace(step, turn=None)
    return structs.replace(
        step,
        state=StepState.CANCELLED,
        error_class="rota.JobCancelled",
        error=write.reason,
        epoch=write.lease.epoch,
        ended_at=at,
        due_at=None,
    )


def _is_stored(write: Failed, step: Step) -> bool:
    """Returns whether the step already has this failure, or a later one."""
    if write.error_class == POSTPONED:
        return write.tries < step.tries  # A postponement does not count as a try.
    return write.tries <= step.tries


def _after_try(step: Step, write: Succeeded | Failed, at: datetime) -> Step:
    if isinstance(write, Failed) and _is_stored(write, step):
        return step
    if not step.abandoned:
        step = structs.replace(step, turn=None)
    started_at = step.started_at or after(at, -write.ran_s)
    step = structs.replace(
        step,
        tries=write.tries,
        epoch=write.lease.epoch,
        started_at=started_at,
        due_at=None,
        missed_turn=write.missed_turn,
    )
    if isinstance(write, Succeeded):
        return structs.replace(step, state=StepState.DONE, result=write.result, notes=write.notes, ended_at=at)
    step = structs.replace(step, error_class=write.error_class, error=write.error, result=write.result)
    if write.retry_in_s is None:
        return structs.replace(step, state=StepState.FAILED, ended_at=at)
    return structs.replace(step, due_at=after(at, write.retry_in_s))


def _due_at(write: StepWrite, at: datetime) -> datetime | None:
    if isinstance(write, Sleep):
        return write.until or after(at, write.duration_s or 0.0)
    if isinstance(write, Wait) and write.timeout_s is not None:
        return after(at, write.timeout_s)
    return None


def _as_read(step: Step, at: datetime) -> Step:
    """Adds the time until the step is due, as the statements that read steps do."""
    if step.due_at is None:
        return step
    return structs.replace(step, due_in_s=(step.due_at - at).total_seconds())


def _refusal(row: JobRow, name: str, value: str) -> str | None:
    """Returns why a signal or message is invalid, or why its job can take none."""
    if not 1 <= len(name) <= NAME_LENGTH_MAX:
        return f"its name must have 1 to {NAME_LENGTH_MAX} characters"
    if len(value.encode()) > RESULT_BYTES_MAX:
        return f"its value is larger than {RESULT_BYTES_MAX} bytes"
    if row.state not in (State.QUEUED, State.LEASED):
        return f"the job has ended ({row.state})"
    return None


def _wait_refusal(step: Step, at: datetime) -> str | None:
    """Returns why a signal cannot be stored in `step`, or None if it can or is a duplicate."""
    if step.type is not StepType.WAIT:
        return f"the job's step of that name is a {step.type}, not a wait"
    if step.state is StepState.CANCELLED:
        return "the job was cancelled while it waited for it"
    is_overdue = step.state is StepState.WAITING and step.due_at is not None and step.due_at < at
    if is_overdue or step.state is StepState.TIMED_OUT:
        return "the wait for it has timed out"
    return None
