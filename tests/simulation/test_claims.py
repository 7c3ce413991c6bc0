"""Simulations of the claim planner: fixed seeds and mutations. Replay one with `./dev sim claims SEED`."""

from math import inf

import pytest

from rota.worker.claiming import by_task, offers, prefetch
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.competition import Competition
from rota.worker.claiming.due import DueJobs
from rota.worker.claiming.planner import Planner
from rota.worker.claiming.wake_ups import WakeUps
from tests.reference.rows import ReferenceRows
from tests.simulation.checks import InvariantViolation
from tests.simulation.mutations import Mutation, around, method
from tests.simulation.plays import CLAIMS, name_of


def nothing(*_args, **_options):
    return None


def ignores_full(wake_ups, kind, part, *, now, notified=WakeUps.notified):
    return notified(wake_ups, kind, "bystander" if part == "full" else part, now=now)


def without_timer(original, planner, *args, **options):
    statement = original(planner, *args, **options)
    planner.wake_at = inf
    return statement


MUTATIONS = (
    Mutation("wake-ups", "a late commit finds the full workers idle", method(WakeUps, "notified", ignores_full)),
    Mutation("wake-ups", "a reply erases a notification", method(DueJobs, "begin_claim", nothing)),
    Mutation("wake-ups", "a busy worker never subscribes again", method(WakeUps, "need", nothing)),
    Mutation("wake-ups", "a full worker relays nothing", method(ReferenceRows, "relay", nothing)),
    Mutation("wake-ups", "the standby does not step in", method(offers, "STANDBY_S", 60)),
    Mutation("prefetch", "idle workers are ignored", method(ReferenceRows, "may_prefetch", lambda *_: True)),
    Mutation("idle", "the reserve stays closed", method(Competition, "reserve_claim", nothing)),
    Mutation("idle", "no timer is set", around(Planner, "next", without_timer)),
    Mutation("priority", "kinds do not compete", method(Competition, "begin_round", lambda *_, **__: frozenset())),
    Mutation("priority", "a short claim ignores other kinds", method(by_task, "at_least", lambda one, _: one)),
    Mutation("starvation", "the line does not move", method(Slots, "had_turn", nothing)),
    Mutation("limits", "each kind gets all CPU slots", method(Competition, "_within_cpus", lambda _, every, __: every)),
    Mutation("spinning", "an empty claim changes nothing", method(DueJobs, "record", nothing)),
)
RARE = {
    "a late commit finds the full workers idle": 26,
    "a reply erases a notification": 83,
    "a full worker relays nothing": 30,
    "idle workers are ignored": 47,
    "the reserve stays closed": 37,
    "no timer is set": 137,
    "a short claim ignores other kinds": 90,
    "the line does not move": 13,
    "each kind gets all CPU slots": 205,
}
"""The seeds that catch the mutations which few histories catch. An outdated seed only costs time."""


def test_invariants_hold():
    CLAIMS.holds(range(40))


def test_invariants_hold_if_prefetching_starts_early(monkeypatch):
    monkeypatch.setattr(prefetch, "SAMPLE_RUNS", 8)
    monkeypatch.setattr(prefetch, "SPREAD", 3)
    CLAIMS.holds(range(1000, 1020))


def test_invariants_hold_if_surveys_are_rare(monkeypatch):
    monkeypatch.setattr(by_task, "FRESH_S_PER_KIND", 0.1)
    CLAIMS.holds(range(190, 205))


@pytest.mark.soak
@pytest.mark.parametrize("mutation", MUTATIONS, ids=name_of)
def test_each_mutation_violates_its_invariant(mutation, monkeypatch):
    mutation.patch(monkeypatch)
    monkeypatch.setattr(by_task, "EXTRA_KINDS", 0)  # Or a claim would include nearly all of the few kinds.

    def violates(seed):
        try:
            CLAIMS.run(seed)
        except InvariantViolation as violation:
            return str(violation).startswith(mutation.invariant)
        return False

    assert any(map(violates, [RARE.get(mutation.name, 0), *range(500)]))


def test_simulation_is_deterministic():
    CLAIMS.repeats()
