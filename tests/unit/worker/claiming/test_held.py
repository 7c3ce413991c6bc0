"""What a held job counts against in each state, and when a waiting one gets its slot back."""

from collections import Counter
from random import Random
from typing import get_args

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.pause import Paused
from rota.worker.claiming import events
from rota.worker.claiming.budget import Budget
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.held import COUNTS_AGAINST, HeldJobs, Limit, Reason, Wait
from rota.worker.claiming.planner import Planner
from tests.unit.worker.claiming.held_jobs import job, jobs_of


def full_worker(*, places=None, **options):
    """Returns a planner whose two slots for `a` are taken, and the jobs in them."""
    kinds = {"a": KindSettings("a", limit=2, **options), "b": KindSettings("b")}
    slots = Slots(kinds, cpus=2, budget=Budget(places or 0, frozenset(kinds if places else ())))
    return Planner(slots, listens=False), slots.held.add_running([job("a"), job("a")])


@pytest.mark.parametrize(
    ("reasons", "own_slots", "places", "look_ahead"),
    [
        ([], 0, 0, 0),
        (["awaits_exec_slot"], 0, 0, 0),
        (["awaits_runner"], 0, 0, 1),
        (["awaits_job"], 0, 1, 0),
        (["idle_coroutine"], 1, 1, 1),
        (["idle_thread"], 1, 1, 1),
        (["awaits_job", "awaits_runner"], 0, 1, 1),
        (["awaits_job", "idle_thread"], 1, 1, 1),
    ],
)
def test_a_waiting_job_gives_up_each_limit_once(reasons, own_slots, places, look_ahead):
    planner, (first, _) = full_worker(places=2)
    slots, waits = planner.slots, [Wait(first, reason) for reason in reasons]

    def room():
        return slots.room("a", ["task"]), slots.room("b", ["budget"]), slots.room("a", ["look_ahead"])

    for wait in waits:
        planner.handle(events.WaitBegan(wait), 0)
    assert room() == (own_slots, places, look_ahead)
    for wait in waits:
        planner.handle(events.WaitEnded(wait), 0)
    assert room() == (0, 0, 0)


def test_every_count_follows_from_the_records():
    for seed in range(30):
        random, held, states = Random(seed), HeldJobs(), {}
        held.set_budget_kinds("ab")
        for _ in range(100):
            new, one = job(random.choice("abc")), random.choice([*states, None])
            action, reason = random.randrange(6), random.choice(get_args(Reason))
            if action == 0 or one is None:
                held.add_running([new])
                states[new] = {"running"}
            elif action == 1:
                held.add_prefetched(new.kind, [new], sent_at=0, now=0)
                states[new] = {"prefetched"}
            elif action == 2:
                had_slot = all("task" in COUNTS_AGAINST[state] for state in states.pop(one))
                assert held.remove([one]) == ({one.kind: 1} if had_slot else {})
            elif "prefetched" in states[one]:
                (started,) = held.start_prefetched(one.kind, 1)
                states[started.job] = {"running"}
            elif action == 3:
                held.end_wait(Wait(one, reason))
                states[one].discard(reason)
            else:
                held.begin_wait(Wait(one, reason))
                states[one].add(reason)
            assert_matches(held, states)


def assert_matches(held, states):
    for limit in get_args(Limit):
        jobs = [one for one, own in states.items() if all(limit in COUNTS_AGAINST[state] for state in own)]
        assert held.jobs(limit) == jobs
        assert +Counter(held.counts[limit]) == Counter(one.kind for one in jobs)
    assert held.places_used == sum(one.kind in "ab" for one in held.jobs("budget"))
    for reason, waits in held.waits.items():
        assert set(waits) == {one.lease for one, own in states.items() if reason in own}
    for kind in "abc":
        prefetched = [one for one, own in states.items() if one.kind == kind and "prefetched" in own]
        assert [record.job for record in held.prefetched.get(kind, [])] == prefetched
    assert all(held.prefetched.values())


def test_a_lease_that_is_claimed_twice_starts_once():
    planner, (first, second) = full_worker()
    planner.handle(events.Ended([second]), 0)
    planner.next(0)
    assert planner.handle(events.Replied([first]), 0) == []
    planner.slots.held.add_prefetched("a", [first], sent_at=0, now=0)
    assert (planner.slots.running["a"], planner.prefetcher.jobs()) == (1, [])


@pytest.mark.parametrize("reason", ["idle_coroutine", "idle_thread", "awaits_runner"])
def test_waiting_jobs_get_their_slots_back_in_the_order_of_their_requests(reason):
    planner, jobs = full_worker()
    first, second = waits = [Wait(one, reason) for one in jobs]
    for wait in waits:
        planner.handle(events.WaitBegan(wait), 0)
    others = planner.slots.held.add_running([job("a"), job("a")])
    assert planner.handle(events.SlotWanted(second), 0) + planner.handle(events.SlotWanted(first), 0) == []
    assert planner.handle(events.Ended(others[:1]), 0) == [events.Continue(second)]
    assert planner.handle(events.Ended(others[1:]), 0) == [events.Continue(first)]


def test_a_withdrawn_request_takes_no_slot():
    planner, (first, second) = full_worker()
    wait = Wait(first, "idle_coroutine")
    planner.handle(events.WaitBegan(wait), 0)
    planner.slots.held.add_running([job("a")])
    planner.handle(events.SlotWanted(wait), 0)
    planner.handle(events.WaitBegan(wait), 0)
    assert planner.handle(events.Ended([second]), 0) == []
    assert planner.slots.running["a"] == 1


def test_an_idle_run_needs_a_place_of_the_budget():
    planner, (first, _) = full_worker(places=2)
    wait = Wait(first, "idle_coroutine")
    planner.handle(events.WaitBegan(wait), 0)
    other = planner.slots.held.add_running([job("b")])
    assert planner.handle(events.SlotWanted(wait), 0) == []
    assert planner.handle(events.Ended(other), 0) == [events.Continue(wait)]


def test_what_only_rations_new_jobs_does_not_hold_up_an_idle_run():
    planner, (first, _) = full_worker(cpu_bound=True, urgent_priority=5)
    slots, wait = planner.slots, Wait(first, "idle_coroutine")
    planner.handle(events.WaitBegan(wait), 0)
    slots.allowances["a"] = lambda: 0
    slots.paused, slots.open = Paused(all=True), False
    assert planner.handle(events.SlotWanted(wait), 0) == [events.Continue(wait)]


def test_an_idle_run_waits_for_the_claim_that_may_fill_its_slot():
    planner, (first, _) = full_worker()
    wait = Wait(first, "idle_coroutine")
    planner.handle(events.WaitBegan(wait), 0)
    assert "a" in [request.kind for request in planner.next(0).requests]
    assert planner.handle(events.SlotWanted(wait), 0) == []
    assert planner.handle(events.Replied([]), 0) == [events.Continue(wait)]


def test_a_job_that_has_its_runner_does_not_wait_for_an_ordinary_claim():
    planner, (first, _) = full_worker()
    wait = Wait(first, "awaits_runner")
    planner.handle(events.WaitBegan(wait), 0)
    assert [request.kind for request in planner.next(0).requests] == ["b"]
    assert planner.handle(events.SlotWanted(wait), 0) == [events.Continue(wait)]


@pytest.mark.parametrize("is_known", [True, False])
def test_a_handler_that_waits_for_a_job_causes_a_claim_for_its_place(is_known):
    planner, (first, _) = full_worker(places=2)
    planner._due.highest.clear()
    planner.handle(events.WaitBegan(Wait(first, "awaits_job")) if is_known else events.UnknownWaitsChanged(1), 0)
    claim = planner.next(0)
    assert ([request.kind for request in claim.requests], claim.places, planner.slots.lent_places) == (["b"], 1, 1)


@pytest.mark.parametrize("is_known", [True, False])
def test_other_workers_are_told_of_the_place_that_a_handler_lends(is_known):
    planner, (first, _) = full_worker(places=2)
    wait = Wait(first, "awaits_job")
    assert planner.slots.is_full("b")
    planner.handle(events.WaitBegan(wait) if is_known else events.UnknownWaitsChanged(1), 0)
    assert not planner.slots.is_full("b")
    planner.handle(events.WaitEnded(wait) if is_known else events.UnknownWaitsChanged(0), 0)
    assert planner.slots.is_full("b")


def test_a_wait_that_outlives_its_job_gives_up_nothing_and_ends_without_a_slot():
    planner, (first, _) = full_worker()
    held, wait = planner.slots.held, Wait(first, "idle_thread")
    assert held.begin_wait(wait) == held.needed_by(wait) == set(get_args(Limit))
    assert held.remove([first]) == {}
    held.add_running([job("a")])
    assert held.begin_wait(wait) == set()
    assert not held.counts_against(first.lease, "task")
    assert planner.handle(events.SlotWanted(wait), 0) == [events.Continue(wait)]
    assert (held.resuming, held.counts["task"]["a"]) == ({}, 2)


def test_ended_jobs_free_one_slot_each_even_if_they_were_waiting():
    held = HeldJobs()
    jobs = held.add_running(jobs_of("aaaab"))
    for one in jobs[:2]:
        held.begin_wait(Wait(one, "awaits_job"))
    assert held.remove(jobs) == {"a": 4, "b": 1}


def test_the_kind_whose_prefetched_job_started_last_comes_last():
    held = HeldJobs()
    for kind in "ab":
        held.add_prefetched(kind, jobs_of(kind * 2), sent_at=1, now=2)
    (started,) = held.start_prefetched("a", 1)
    assert (started.sent_at, started.received_at, list(held.prefetched)) == (1, 2, ["b", "a"])
