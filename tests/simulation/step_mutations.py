"""Deliberate bugs in the code that runs steps, in the store and in the worker's idle runs. See `mutations`."""

from dataclasses import replace
from typing import Any, Final

from msgspec import structs

from rota.queue import outcomes
from rota.queue.job import State
from rota.queue.memory import steps as memory_steps
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.messages import Mailbox
from rota.queue.memory.steps import MemorySteps
from rota.queue.steps import NEVER, Spawn, StepState, StepType, StoredSteps
from rota.steps.io import run, step_try
from rota.steps.io.scheduler import Scheduler
from rota.steps.position import Position
from rota.steps.replay import Action, Replay
from rota.steps.suspension import Suspension
from rota.worker.claiming.planner import Planner
from rota.worker.io.execution.steps.idle_runs import IdleRuns
from rota.worker.io.execution.timeouts.try_timeout import TryTimeout
from tests.simulation.mutations import Mutation, around, method
from tests.simulation.step_checks import Declined
from tests.simulation.step_plans import AGENT, CHANGING, CHAT, PARENT

# The code that runs steps


def _runs_failed_steps_again(original: Any, replay: Replay, stored: StoredSteps) -> None:
    reopened = {"state": StepState.WAITING, "due_in_s": 0.0}
    steps = [structs.replace(step, **reopened) if step.state is StepState.FAILED else step for step in stored.steps]
    original(replay, structs.replace(stored, steps=steps))


def _ignores_the_backoff(original: Any, stored: Any) -> Action:
    action = original(stored)
    return Action.ADVANCE if action is Action.SUSPEND else action


def _forgets_the_last_step(original: Any, replay: Replay, stored: StoredSteps) -> None:
    original(replay, structs.replace(stored, steps=stored.steps[:-1]))


def _waits_for_one_step(original: Any, replay: Replay) -> Suspension:
    suspension = original(replay)
    return structs.replace(suspension, waits_for=suspension.waits_for[:1])


def _suspends_at_once(scheduler: Scheduler, _now: float) -> None:
    if scheduler.turns.next() is None:
        scheduler._suspend(None)


def _compares_numbers(position: Position, _name: str, **_options: Any) -> bool:
    """Overlooks that an inserted step has a higher number than the steps below it."""
    numbers = {name: step.number for name, step in position._stored.items()}
    return bool(numbers) and max(numbers, key=numbers.get) not in position.called


def _keeps_the_payload(original: Any, outcome: Any) -> Any:
    return original(outcome)[0], None


def _pauses_only(_runs: IdleRuns, entry: Any) -> None:
    if entry.run.timeout is not None:
        entry.run.timeout.pause()


def _rechecks_at_once(original: Any, scheduler: Scheduler, call: Any) -> Any:
    if call.type is StepType.STEP and not call.is_ready:
        call.recheck_at = 0.0
    return original(scheduler, call)


# The store


def _keeps_the_message(original: Any, mailbox: Mailbox, *args: Any) -> Any:
    unread = list(mailbox.unread)
    step = original(mailbox, *args)
    mailbox.unread = unread
    return step


def _unfenced(original: Any, steps: MemorySteps, write: Any, at: Any) -> Any:
    row = steps._rows.open.get(write.lease.job_id)
    if row is None:
        return original(steps, write, at)
    steps._rows.open[row.id] = replace(row, state=State.LEASED, lease_epoch=write.lease.epoch)
    answer = original(steps, write, at)
    steps._rows.open[row.id] = row
    return answer


def _rejects_after_writing(original: Any, steps: MemorySteps, write: Any, at: Any) -> Any:
    if steps._rows.leased(write.lease) is None and not isinstance(write, Spawn):
        _unfenced(original, steps, write, at)
    return original(steps, write, at)


def _has_step(steps: MemorySteps, job_id: Any, name: str) -> bool:
    step = steps._steps.get(job_id, {}).get(name)
    return step is not None and step.number is not None


def _spawns_again(original: Any, steps: MemorySteps, write: Any, at: Any) -> Any:
    if (
        isinstance(write, Spawn)
        and steps._rows.leased(write.lease)
        and _has_step(steps, write.lease.job_id, write.name)
    ):
        steps._enqueuer.enqueue(write.job)
    return original(steps, write, at)


def _keeps_its_key(original: Any, steps: MemorySteps, write: Any, at: Any) -> Any:
    row = steps._rows.leased(write.lease)
    answer = original(steps, write, at)
    if row is not None:
        steps._rows.open[row.id] = row
    return answer


def _drops_early_signals(original: Any, steps: MemorySteps, job_id: Any, name: str, value: str) -> bool:
    stored = original(steps, job_id, name, value)
    if not _has_step(steps, job_id, name):
        del steps._steps[job_id][name]
    return stored


def _last_signal_wins(original: Any, steps: MemorySteps, job_id: Any, name: str, value: str) -> bool:
    stored = original(steps, job_id, name, value)
    steps._steps[job_id][name] = structs.replace(steps._steps[job_id][name], result=value)
    return stored


def _accepts_late_signals(original: Any, step: Any, at: Any) -> Any:
    return original(structs.replace(step, state=StepState.WAITING, due_at=None), at)


def _clears_signals(original: Any, steps: MemorySteps, job_id: Any, **options: Any) -> None:
    original(steps, job_id, **options)
    steps._delete(job_id, [name for name, step in steps._steps.get(job_id, {}).items() if step.number is None])


def _keeps_the_generation(original: Any, steps: MemorySteps, job_id: Any, **options: Any) -> None:
    original(steps, job_id, **options)
    steps._generations.pop(job_id, None)


def _signal_wakes_nothing(original: Any, steps: MemorySteps, job_id: Any, *args: Any) -> bool:
    waits_for = steps._waits_for.pop(job_id, ())
    try:
        return original(steps, job_id, *args)
    finally:
        steps._waits_for[job_id] = waits_for


def _misses(step_type: StepType) -> Any:
    """A suspension that does not notice what has happened since the step was written."""

    def suspend(original: Any, steps: MemorySteps, job_id: Any, names: Any, at: Any) -> Any:
        due_at = original(steps, job_id, names, at)
        stored = [steps._steps.get(job_id, {}).get(name) for name in names]
        return NEVER if all(step and step.type is step_type and step.due_at is None for step in stored) else due_at

    return suspend


def _waits_for_the_latest(original: Any, steps: MemorySteps, job_id: Any, names: Any, at: Any) -> Any:
    original(steps, job_id, names, at)
    return max(steps._continues_at(job_id, name, at) for name in names)


def _needs_the_rows(dependencies: MemoryDependencies, _dependent: Any, jobs: Any) -> Any:
    return next((job_id for job_id in jobs if dependencies._rows.find(job_id) is None), None)


def _keeps_old_outcomes(original: Any, dependencies: MemoryDependencies, row: Any) -> Any:
    return original(dependencies, row) if row.finished_at is not None else []


def _ignores_failures(original, dependencies, job_id, job, at, **options):
    original(dependencies, job_id, structs.replace(job, runs_after_failure=True), at, **options)


def _nothing(*_args: Any, **_options: Any) -> None:
    return None


_OF_ORDERS: Final = (
    Mutation("replay", "the last step is not loaded", around(Replay, "__init__", _forgets_the_last_step)),
    Mutation("replay", "failed steps run again", around(Replay, "__init__", _runs_failed_steps_again)),
    Mutation("replay", "cleared steps keep their keys", around(MemorySteps, "clear", _keeps_the_generation)),
    Mutation("replay", "Again clears nothing", method(MemorySteps, "clear", _nothing)),
    Mutation("replay", "a started job keeps its key", around(MemorySteps, "_write", _keeps_its_key)),
    Mutation("fencing", "any epoch may write", around(MemorySteps, "_write", _unfenced)),
    Mutation("fencing", "a rejected write is stored", around(MemorySteps, "_write", _rejects_after_writing)),
    Mutation("signals", "an early signal is dropped", around(MemorySteps, "signal", _drops_early_signals)),
    Mutation("signals", "the last signal wins", around(MemorySteps, "signal", _last_signal_wins)),
    Mutation("signals", "a signal follows a timeout", around(memory_steps, "_wait_refusal", _accepts_late_signals)),
    Mutation("signals", "clearing drops early signals", around(MemorySteps, "clear", _clears_signals)),
    Mutation("wake-ups", "a signal wakes nothing", around(MemorySteps, "signal", _signal_wakes_nothing)),
    Mutation("wake-ups", "the last child wakes nothing", method(MemorySteps, "wake_joins", _nothing)),
    Mutation("wake-ups", "a suspension misses a signal", around(MemorySteps, "suspend", _misses(StepType.WAIT))),
    Mutation("wake-ups", "a suspension misses a child", around(MemorySteps, "suspend", _misses(StepType.JOIN))),
    Mutation("wake-ups", "the latest wait decides", around(MemorySteps, "suspend", _waits_for_the_latest)),
    Mutation("wake-ups", "only one wait is named", around(Replay, "suspension", _waits_for_one_step)),
    Mutation("wake-ups", "other branches are interrupted", method(Scheduler, "_release_due", _suspends_at_once)),
    Mutation("wake-ups", "the backoff is ignored", around(run, "action_for", _ignores_the_backoff)),
    Mutation("children", "a repeated spawn adds a job", around(MemorySteps, "_write", _spawns_again)),
    Mutation("children", "retention takes outcomes", method(MemoryDependencies, "unknown", _needs_the_rows)),
    Mutation("wake-ups", "a retried child is ended", around(MemoryDependencies, "copy_outcome", _keeps_old_outcomes)),
    Mutation("after", "nothing is started", method(MemoryDependencies, "settle", _nothing)),
    Mutation("after", "failures are ignored", around(MemoryDependencies, "hold_new", _ignores_failures)),
    Mutation("after", "a move starts a job", method(MemoryDependencies, "reschedule", lambda self, job, at: at)),
    Mutation("retention", "steps stay", method(MemorySteps, "delete_job", _nothing)),
    Mutation("outcomes", "an outcome is retried", method(step_try, "is_outcome", _nothing)),
    Mutation("outcomes", "an attribute is lost", method(run, "restore_raised", lambda *_: Declined(epoch=0))),
    Mutation("liveness", "a backoff spins", around(Scheduler, "park", _rechecks_at_once)),
)
_OF_DEPLOYMENTS: Final = (
    Mutation("patches", "the highest number decides", method(Position, "has_steps_ahead", _compares_numbers)),
    Mutation("patches", "every job has passed", method(Position, "has_steps_ahead", lambda *_, **__: True)),
)
_OF_CHATS: Final = (
    Mutation("delivery", "no successor starts", method(MemorySteps, "hand_over", _nothing)),
    Mutation("messages", "a message stays unread", around(Mailbox, "receive", _keeps_the_message)),
    Mutation("messages", "a loser keeps its message", method(Mailbox, "put_back", _nothing)),
    Mutation("messages", "the first topic wins", method(run, "has_event", lambda _: False)),
    Mutation("again", "the payload stays", around(outcomes, "split_payload", _keeps_the_payload)),
)
_OF_AGENTS: Final = (
    Mutation("timeouts", "a wait counts", method(TryTimeout, "pause", _nothing)),
    Mutation("timeouts", "the clock stays paused", method(TryTimeout, "resume", _nothing)),
    Mutation("slots", "an idle run keeps its slot", method(IdleRuns, "_check", _nothing)),
    Mutation("slots", "a run resumes without a slot", method(Planner, "_has_room_to_resume", lambda *_: True)),
    Mutation("stalls", "an idle run is not renewed", method(IdleRuns, "_keep_alive", _pauses_only)),
)
STEP_MUTATIONS: Final = {PARENT: _OF_ORDERS, CHANGING: _OF_DEPLOYMENTS, CHAT: _OF_CHATS, AGENT: _OF_AGENTS}
"""The mutations, by the workload that catches them."""
