"""What follows from the facts about a worker: its free slots, and its use of what its tasks share."""

import pytest

from rota.interfaces.commands import ExecCapacity, KindShare
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.monitor.facts import WorkerFacts, seconds_ago
from tests.unit.queue.monitor.test_explain import at, job


@pytest.mark.parametrize(("running", "draining", "free"), [(1, False, 3), (4, False, 0), (9, False, 0), (1, True, 0)])
def test_a_worker_has_free_slots_below_its_limit_unless_it_is_shutting_down(running, draining, free):
    assert WorkerFacts("w", limit=4, running=running, draining=draining).free == free


def test_jobs_beyond_a_tasks_limit_do_not_use_the_shared_concurrency():
    facts = ServerFacts(concurrency=9, concurrency_kinds=("mail", "film"))
    worker = WorkerFacts("w", 4, facts=facts, held={"mail": 7, "film": 3, "apart": 5}, limits={"mail": 2})
    assert worker.sharing == {"mail": 2, "film": 3}


@pytest.mark.parametrize(
    ("kind", "concurrency", "lent", "lacks"),
    [("mail", 3, 0, True), ("mail", 4, 0, False), ("mail", 3, 1, False), ("mail", 0, 0, False), ("apart", 3, 0, False)],
)
def test_a_task_lacks_concurrency_only_if_it_shares_one_that_is_used_up(kind, concurrency, lent, lacks):
    facts = ServerFacts(concurrency=concurrency, concurrency_kinds=("mail",), concurrency_lent=lent)
    assert WorkerFacts("w", 9, facts=facts, held={"mail": 3}).lacks_concurrency(kind) is lacks


@pytest.mark.parametrize(("kind", "priority", "cpus"), [("film", 49, 3), ("film", 50, 4), ("hash", 100, 3)])
def test_only_urgent_jobs_may_use_the_reserved_cpus(kind, priority, cpus):
    facts = ServerFacts(cpus=4, cpus_kept=1, cpu_kinds={"film": 50, "hash": None})
    assert WorkerFacts("w", 9, facts=facts).cpus_for(kind, priority) == cpus


def test_a_share_counts_the_jobs_of_all_tasks_that_use_its_pool():
    cut = KindShare(("cut",), ("cut", "mix"), 3)
    kinds = {"cut": cut, "mix": KindShare(("mix",), ("cut", "mix"), 3), "ocr": KindShare(("ocr",), ("ocr",), 3)}
    held = {"cut": 1, "mix": 2, "ocr": 4, "mail": 8}
    worker = WorkerFacts("w", 9, facts=ServerFacts(exec=ExecCapacity(1, kinds)), held=held)
    assert worker.shared(cut) == 3
    assert (worker.share_of("cut"), worker.share_of("mail")) == (cut, None)
    assert WorkerFacts("w", 9).share_of("cut") is None


@pytest.mark.parametrize(("when", "seconds"), [(at(-5), 5), (at(5), -5), (None, 0)])
def test_ages_count_from_the_snapshot(when, seconds):
    assert seconds_ago(job(), when) == seconds
