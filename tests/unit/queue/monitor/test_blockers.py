"""Which blockers a queued job has, and the advice for each. test_explain.py checks them in whole explanations."""

from dataclasses import replace

import pytest

from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.fleet.orphans import ADD_THE_TASK
from rota.queue.job import MESSAGE_KIND
from rota.queue.limits import Override, Rate
from rota.queue.monitor.blockers import blockers_of, largest_kinds, no_blocker, paused, quoted, tries_left
from rota.queue.monitor.facts import Facts, FleetFacts, PauseFacts, RivalKind, TargetFacts, WaitFacts, WorkerFacts
from rota.queue.steps import NEVER
from tests.unit.queue.monitor.test_explain import FREE, FULL, ID, at, job

SHARED = ServerFacts(concurrency=4, concurrency_kinds=("thumbnail", "mail"))
BUSY = WorkerFacts("web-1", limit=4, running=1, facts=SHARED, held={"thumbnail": 1, "mail": 3})


def blockers(row=None, **facts):
    defaults = {"takers": [FREE], "roles": ["all"], "kinds": ["thumbnail"]}
    return list(blockers_of(Facts(row or job(), **defaults | facts)))


def codes(row=None, **facts):
    return [one.code for one in blockers(row, **facts)]


def test_a_start_time_blocks_only_a_job_that_waits_for_nothing_else():
    assert codes(job(run_after=at(0))) == []
    assert codes(job(run_after=at(1))) == ["not_due"]
    assert codes(job(run_after=at(1)), waiting=WaitFacts()) == []
    assert codes(job(run_after=NEVER, key_stage="order")) == []


@pytest.mark.parametrize(
    ("row", "words"),
    [
        (job(run_after=NEVER), "It has no start time."),
        (job(run_after=at(5), tries=1, last_error="no"), "It will be retried at 2026-12-01 12:00:05 UTC, in 5 s."),
        (job(run_after=at(5), tries=1), "It is scheduled for 2026-12-01 12:00:05 UTC, in 5 s."),
        (job(run_after=at(5), last_error="no"), "It is scheduled for 2026-12-01 12:00:05 UTC, in 5 s."),
    ],
)
def test_only_a_failed_try_makes_a_start_time_a_retry(row, words):
    (found,) = blockers(row)
    assert (found.words, found.opens) == (words, f"rota jobs retry {ID}")


@pytest.mark.parametrize(("probe_in_s", "when"), [(30, "in 30 s"), (0, "due"), (-5, "due")])
def test_a_webhook_target_that_backs_off_shows_its_next_probe(probe_in_s, when):
    (found,) = blockers(target=TargetFacts(ID, probe_in_s, None))
    assert found.words == f"Its webhook target is backing off; the next probe is {when}."
    assert found.opens.endswith(f"rota webhooks enable {ID}")


def test_a_webhook_target_blocks_by_its_rate_only_if_it_has_one():
    assert blockers(target=TargetFacts(ID, None, None)) == []
    (found,) = blockers(target=TargetFacts(ID, None, 2.0))
    assert found.words == "Its webhook target gets at most 2 requests a second."


def test_a_pause_has_a_quoted_command_and_one_full_stop():
    found = paused(PauseFacts("queue", "my mail", "Too slow.", "ann", 5, None))
    assert found.words == "Queue my mail was paused by ann 5 s ago: Too slow."
    assert found.opens == "rota resume --queue 'my mail'"


def test_a_message_waits_for_a_consumer_even_if_no_worker_is_running():
    (found,) = blockers(job(kind=MESSAGE_KIND, queue="events"), takers=[], roles=[])
    assert found.words == "It is a message, and waits for a kombu consumer of the queue events."


def test_a_queue_without_a_worker_gets_the_command_that_starts_one():
    (found,) = blockers(job(queue="images"), takers=[])
    assert (found.code, found.opens) == ("no_queue", "rota worker --queue images")


def test_only_the_advice_for_an_unknown_task_in_a_queue_names_another_task():
    (found,) = blockers(job(kind="thumbnial", queue="images"), takers=[], is_unknown=True)
    assert found.words == "Workers of the queue images are running, but none of them has task thumbnial."
    assert found.opens == f"{ADD_THE_TASK} Did you mean thumbnail?"


def test_an_unknown_task_needs_an_import_rather_than_a_worker():
    (found,) = blockers(takers=[], is_unknown=True)
    assert (found.words, found.opens) == ("No live worker runs task thumbnail.", ADD_THE_TASK)


def test_a_used_up_concurrency_lists_the_tasks_that_use_it():
    (found,) = blockers(takers=[BUSY], ahead_top=25, rivals=[RivalKind("mail", 2, 40)])
    assert found.details == ["web-1   4 of 4: mail (3), thumbnail (1)"]
    assert found.opens.endswith(f", or run: rota jobs move {ID} --priority 41")
    assert found.opens.note == "Raise the workers' --concurrency, or add a worker."


def test_jobs_beyond_the_concurrency_are_counted_apart():
    (found,) = blockers(takers=[replace(BUSY, held={"mail": 6})])
    assert found.details == [
        "web-1   4 of 4, and 2 prefetched, waiting for a result, in reserve or just ended: mail (6)"
    ]


@pytest.mark.parametrize(
    ("takers", "expected"),
    [
        ([BUSY, FREE], []),
        ([BUSY, FULL], ["concurrency"]),
        ([replace(BUSY, running=4)], ["server_limit", "concurrency"]),
        ([replace(BUSY, running=4), FULL], ["server_limit"]),
        ([replace(BUSY, running=4), replace(FREE, draining=True)], ["server_limit", "concurrency"]),
    ],
)
def test_concurrency_is_checked_on_the_workers_that_are_below_the_tasks_limit_if_any_are(takers, expected):
    assert codes(takers=takers) == expected


@pytest.mark.parametrize(
    ("takers", "fleet"),
    [
        ([FULL], FleetFacts(override=Override(worker=4))),
        ([FREE], FleetFacts(limit=1, running=1, override=Override(fleet=1))),
        ([FREE], FleetFacts(rate_count=1, rate_s=1, started=1, override=Override(rate=Rate(1)))),
    ],
)
def test_an_operators_limit_is_reset_rather_than_raised_in_the_code(takers, fleet):
    (found,) = blockers(takers=takers, fleet=fleet)
    assert found.opens == "An operator has set it. To return to the code's value: rota limit thumbnail --reset"


@pytest.mark.parametrize(
    ("top", "command"),
    [(PRIORITY_MAX - 1, f"rota jobs move {ID} --priority {PRIORITY_MAX}"), (PRIORITY_MAX, None), (None, None)],
)
def test_a_move_is_suggested_only_if_a_higher_priority_exists(top, command):
    assert no_blocker(Facts(job(), ahead=1, ahead_top=top)).opens == command


def test_the_five_largest_tasks_are_named_and_the_others_summed():
    counts = {"f": 2, "e": 2, "d": 2, "c": 2, "big": 1200}
    assert largest_kinds(counts) == "big (1,200), c (2), d (2), e (2), f (2)"
    assert largest_kinds(counts | {"x": 1, "y": 2}).endswith("f (2), other tasks (3)")


@pytest.mark.parametrize(("tries", "words"), [(1, "2 tries are left"), (2, "1 try is left"), (4, "0 tries are left")])
def test_the_remaining_tries_are_never_negative(tries, words):
    assert tries_left(job(tries=tries, max_tries=3)) == words


def test_an_error_is_cut_only_beyond_300_characters():
    assert quoted("x" * 300) == "x" * 300
    assert quoted("x" * 301) == "x" * 299 + "…"
