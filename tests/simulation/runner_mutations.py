"""Deliberate bugs in the gateway, the agent and the journal. The simulation must catch each of them."""

from dataclasses import replace
from math import inf
from typing import Any, Final

import pytest

from rota.runners import matching, messages, records
from rota.runners.agent import jobs as held_jobs
from rota.runners.agent import machine as agents
from rota.runners.agent.jobs import HeldJobs
from rota.runners.agent.machine import Agent
from rota.runners.agent.op_cache import OpLog, Repeat
from rota.runners.gateway.core import assignment, op_gate, reports
from rota.runners.gateway.core import events as gateway_events
from rota.runners.gateway.core.admission import Admission
from rota.runners.gateway.core.assignment import Assignment
from rota.runners.gateway.core.jobs import LiveJobs
from rota.runners.gateway.core.machine import Gateway
from rota.runners.gateway.core.op_gate import OpGate
from rota.runners.gateway.core.state import RunnerConnection
from rota.runners.gateway.core.termination import Termination
from rota.runners.journal import folding
from tests.simulation.fleet_mutations import _without
from tests.simulation.mutations import Mutation, Patch, around, method
from tests.simulation.runner_store import RunnerStore


def _value(owner: Any, name: str, value: Any) -> Patch:
    return lambda monkeypatch: monkeypatch.setattr(owner, name, value)


def _without_message(*kinds: type) -> Any:
    def change(original: Any, self: Any, *args: Any) -> Any:
        commands = original(self, *args)
        return [
            command
            for command in commands
            if not (isinstance(command, gateway_events.Send) and isinstance(command.frame.message, kinds))
        ]

    return change


def _runs_again(original: Any, log: OpLog, op_id: str) -> Repeat:
    found = original(log, op_id)
    if found is Repeat.KEPT:
        log.running = op_id
        return Repeat.NEW
    return found


def _runs_concurrently(original: Any, log: OpLog, op_id: str) -> Repeat:
    log.running, running = None, log.running
    found = original(log, op_id)
    if found is not Repeat.NEW:
        log.running = running
    return found


def _nothing(*_args: Any, **_options: Any) -> None:
    """Replaces a method with a no-op."""


def _holds_nothing(_jobs: HeldJobs) -> tuple[Any, ...]:
    return ()


def _lists_all(original: Any, jobs: HeldJobs) -> tuple[messages.Held, ...]:
    original(jobs)
    return tuple(held.lease for held in jobs.by_id.values())


def _any_close(_gate: OpGate, op: Any, result: Any) -> bool:
    return op.op == "close" and result is not None


def _all_slots(conn: RunnerConnection) -> int:
    return conn.slots if conn.is_available and not conn.claiming else 0


def _forgets_waiters(original: Any, jobs: LiveJobs, live: Any, *args: Any, **options: Any) -> None:
    live.gate.op = None
    original(jobs, live, *args, **options)


def _keeps_old_link(original: Any, admission: Admission, event: Any) -> None:
    admission._connections.registry.of_runner.pop(event.identity.runner_id, None)
    original(admission, event)


def _stays_down(agent: Agent, _code: int = 0) -> None:
    agent._lost_link()


def _ignore_targets(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (matching, assignment):
        monkeypatch.setattr(module, "is_eligible", lambda *_args, **_options: True)


def _fold_without_deletes(monkeypatch: pytest.MonkeyPatch) -> None:
    fold = folding.fold
    monkeypatch.setattr(folding, "fold", lambda entries: folding.Folded((), fold(entries).files))


MUTATIONS: Final = (
    Mutation("exclusivity", "a session outlives its lease", method(HeldJobs, "stop_what_is_over", _nothing)),
    Mutation("exclusivity", "a runner trusts its lease for too long", _value(held_jobs, "LEASE_S", 75.0)),
    Mutation("exclusivity", "renewals are confirmed but not stored", around(Gateway, "handle", _without("Renew"))),
    Mutation("exclusivity", "ops trust an unconfirmed lease", _value(held_jobs, "UNCONFIRMED_S", 60.0)),
    Mutation("resumption", "stopped jobs are listed", around(HeldJobs, "list_in_hello", _lists_all)),
    Mutation("idempotency", "a cached answer closes a session", method(OpGate, "was_closed_by", _any_close)),
    Mutation("liveness", "an unanswered op keeps its session", _value(op_gate, "LATE_ANSWER_S", inf)),
    Mutation("durability", "a lost session's job stays running", around(Gateway, "handle", _without("Expire"))),
    Mutation("fencing", "the runner ignores cancels", method(HeldJobs, "cancelled", _nothing)),
    Mutation("fencing", "stale messages get no cancel", around(Gateway, "handle", _without_message(messages.Cancel))),
    Mutation("fencing", "the runner ignores a lost lease", method(HeldJobs, "end", _nothing)),
    Mutation("idempotency", "a finished op runs again", around(OpLog, "ask", _runs_again)),
    Mutation("ordering", "two ops run at once", around(OpLog, "ask", _runs_concurrently)),
    Mutation("capacity", "jobs exceed the free slots", _value(RunnerConnection, "free", property(_all_slots))),
    Mutation("routing", "targets and organisations are ignored", _ignore_targets),
    Mutation("resumption", "the runner does not list its jobs", method(HeldJobs, "running", _holds_nothing)),
    Mutation("resumption", "ops are not resent after a reconnect", method(LiveJobs, "attach", _nothing)),
    Mutation("access", "a disabled organisation stays connected", method(Termination, "forbidden", _nothing)),
    Mutation("connections", "the old connection stays open", around(Admission, "verified", _keeps_old_link)),
    Mutation("liveness", "offers never time out", _value(assignment, "ACCEPT_S", inf)),
    Mutation("liveness", "a lost session leaves its waiters", around(LiveJobs, "forget", _forgets_waiters)),
    Mutation("liveness", "a silent runner is not detected", _value(messages, "DEAD_AFTER_S", inf)),
    Mutation("liveness", "a silent gateway is not detected", _value(agents, "SILENCE_S", inf)),
    Mutation("liveness", "the runner does not reconnect", method(Agent, "_down", _stays_down)),
    Mutation("liveness", "claimed jobs are not offered", method(Assignment, "claimed", _nothing)),
    Mutation("liveness", "a queued job wakes no runner", method(Assignment, "demand", _nothing)),
    Mutation("durability", "successes are not stored", around(Gateway, "handle", _without("Succeed"))),
    Mutation("liveness", "job timers are ignored", method(Termination, "due", _nothing)),
    Mutation("journal", "a delete keeps the files beneath it", _value(folding, "parents_of", lambda _path: ())),
    Mutation("journal", "deleted files of the template come back", _fold_without_deletes),
    Mutation("journal", "a new purpose gets the lost job", _value(records, "idempotency_key", lambda name, *_: name)),
    Mutation("exclusivity", "a rebuild does not wait for the old session", method(RunnerStore, "is_busy", _nothing)),
)


def _ignores_passes(original: Any, self: Assignment, event: gateway_events.Claimed) -> None:
    original(self, replace(event, passed_over=False))


POOL_MUTATIONS: Final = (
    Mutation("failed for good", "a retry goes to any runner", method(RunnerStore, "goes_first", _nothing)),
    Mutation("failed for good", "a failed op is not noted", _value(reports, "fault_of", _nothing)),
    Mutation("beside the idle", "equal runners are interchangeable", around(Assignment, "claimed", _ignores_passes)),
    Mutation("beside the idle", "a preference waits", method(RunnerStore, "is_idle", lambda *_: True)),
    Mutation("have not ended", "a retry waits for a paused runner", _value(RunnerConnection, "takes_work", True)),
)
"""For `runner_pool`. Each invariant is a part of the expected message."""
