"""What the claim planner counts when an idle run has waited too long for a slot."""

import asyncio
from random import Random
from types import SimpleNamespace

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.steps.idle import Evict, Idle, Resume
from rota.worker import eviction
from rota.worker.claiming import events
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.planner import Planner
from rota.worker.io.execution.steps import idle_runs
from tests.unit.worker.claiming.held_jobs import job

KIND = KindSettings("a", limit=1)


def run_of(claimed):
    return SimpleNamespace(
        job=claimed,
        handler=SimpleNamespace(kind=KIND),
        held=SimpleNamespace(quiet_s=60.0, lease_s=60.0),
        task=asyncio.current_task(),
        in_thread=False,
        child=None,
        timeout=None,
        worker_steps=None,
        borrowed=None,
    )


@pytest.mark.parametrize(("must_stay", "reply", "running"), [(True, None, 2), (False, Evict(0.0), 1)])
async def test_a_run_without_a_slot_counts_again_only_if_it_continues(monkeypatch, must_stay, reply, running):
    monkeypatch.setattr(idle_runs, "CHECK_S", 0.0)
    monkeypatch.setattr(eviction, "slot_wait_s", lambda _: 0.0)
    slots = Slots({"a": KIND})
    planner = Planner(slots, listens=False)
    leases = SimpleNamespace(progressed=lambda *_: None)
    runs = idle_runs.IdleRuns(None, leases, Random(0), suspects=(), lacks_connections=lambda: False)
    runs.slots = slots
    runs.to_planner = lambda event: planner.handle(event, 0.0)

    (first,) = slots.held.add_running([job("a")])
    run = run_of(first)
    runs.request(run, Idle(("step",), replays=0, patience_s=60.0, must_stay=must_stay), lambda _: None)
    assert slots.running["a"] == 0

    others = slots.held.add_running([job("a")])
    answer = asyncio.get_running_loop().create_future()
    runs.request(run, Resume(after_event=True), answer.set_result)
    assert await asyncio.wait_for(answer, timeout=10) == reply
    assert slots.running["a"] == running
    assert planner.handle(events.Ended(others), 0.0) == [], "its request for a slot is withdrawn"
    runs.ended(run)
