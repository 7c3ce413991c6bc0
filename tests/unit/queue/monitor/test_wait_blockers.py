"""The blockers of a job that waits at a step or for other jobs."""

import pytest

from rota.queue.job import State
from rota.queue.monitor.cycles import Cycle
from rota.queue.monitor.facts import AwaitedJob, Facts, WaitFacts
from rota.queue.monitor.wait_blockers import cycle_blocker, wait_blockers
from rota.queue.monitor.waits import Waiting, WaitType
from rota.queue.steps import NEVER
from tests.unit.queue.monitor.test_explain import ID, at, job

SIGNAL = Waiting(WaitType.SIGNAL, "approval", since=at(-600))
JOIN = Waiting(WaitType.JOIN, "all", jobs=3, jobs_open=1)


def blockers(*waits, run_after=NEVER, **facts):
    return list(wait_blockers(Facts(job(run_after=run_after), kinds=["mail"]), WaitFacts(waits, **facts)))


@pytest.mark.parametrize(
    ("facts", "code", "opens"),
    [
        ({"is_unreadable": True}, "step", "rota doctor"),
        ({"missed": True}, "not_woken", f"rota jobs retry {ID}"),
        ({"missed": True, "needs_poll": True}, "not_woken", None),
        ({"needs_poll": True}, "after", None),
        ({"repair": "INSERT"}, "not_woken", "As the owner of Rota's schema, run: INSERT"),
    ],
)
def test_a_job_that_was_not_woken_needs_an_operator_unless_a_poll_will_wake_it(facts, code, opens):
    (found,) = blockers(**facts)
    assert (found.code, found.opens) == (code, opens)


def test_a_wait_for_a_signal_shows_the_command_that_sends_it():
    (found,) = blockers(SIGNAL)
    assert found.words == "It has been waiting for signal approval for 10 min. It has no timeout."
    assert (found.code, found.details, found.opens) == ("signal", [], f"rota jobs signal {ID} approval")


def test_a_wait_for_a_message_shows_its_timeout_and_needs_a_value():
    (found,) = blockers(Waiting(WaitType.MESSAGE, "new row", due_at=at(5)))
    assert found.words.endswith("The wait times out at 2026-12-01 12:00:05 UTC, in 5 s.")
    assert (found.code, found.opens) == ("message", f"rota jobs send {ID} 'new row' VALUE")


@pytest.mark.parametrize(("tries", "subject"), [(1, "A signal was"), (2, "2 signals were")])
def test_rejected_signals_are_counted(tries, subject):
    (found,) = blockers(Waiting(WaitType.SIGNAL, "ok", tries=tries, error="not\nan int"))
    assert found.details == [f"{subject} rejected for not fitting the type. Last error: not an int"]


@pytest.mark.parametrize(
    ("sent", "detail"),
    [
        ({"signals": ["a", "b"]}, "Sent, but not received by any wait: a, b."),
        ({"signals": ["approval"]}, "Sent, but not received by any wait: approval."),
        ({"signals": ["aproval"]}, "Sent, but not received by any wait: aproval. Was aproval meant to be approval?"),
        (
            {"messages": ["approval"]},
            "Unread messages: approval. ctx.wait needs app.signal, and ctx.receive needs app.send.",
        ),
    ],
)
def test_what_was_sent_in_vain_is_listed_with_the_likely_mistake(sent, detail):
    (found,) = blockers(SIGNAL, **sent)
    assert found.details == [detail]


def test_a_sleep_without_an_end_can_be_woken():
    (found,) = blockers(Waiting(WaitType.SLEEP, "long nap"))
    assert found.words == "It is sleeping in step long nap until it is cancelled."
    assert found.opens == f"rota jobs wake {ID} 'long nap'"


@pytest.mark.parametrize(("error", "details"), [("no", ("Last error: no",)), (None, ())])
def test_a_failed_step_shows_its_next_try(error, details):
    (found,) = blockers(Waiting(WaitType.RETRY, "pay", due_at=at(5), tries=2, error=error))
    assert found.words == "Step pay failed on try 2. Its next try is at 2026-12-01 12:00:05 UTC, in 5 s."
    assert found.details == details


@pytest.mark.parametrize(
    ("fields", "activity"),
    [
        ({"state": State.LEASED, "kind": "gone"}, "running"),
        ({"state": State.CANCELLED}, "cancelled"),
        ({"waits": [SIGNAL], "key_stage": "limit"}, "waiting for signal approval"),
        ({"key_stage": "limit", "run_after": NEVER}, "waiting for the limit of its key"),
        ({"run_after": NEVER}, "waiting, with no start time"),
        ({"run_after": at(5)}, "due in 5 s"),
        ({}, "due for 5 s"),
        ({"kind": "gone"}, "due for 5 s, and no live worker runs its task"),
    ],
)
def test_a_join_shows_what_each_of_its_jobs_is_doing(fields, activity):
    awaited = AwaitedJob(
        **{"id": 7, "kind": "mail", "state": State.QUEUED, "run_after": at(-5), "join": "all"} | fields
    )
    (found,) = blockers(JOIN, awaited=[awaited])
    assert (found.details, found.opens) == ([f"7  {awaited.kind}  {activity}"], "rota jobs why 7")


def test_a_wait_lists_only_its_own_jobs_and_counts_the_rest():
    after = Waiting(WaitType.AFTER, jobs=3, jobs_open=3)
    in_join, earlier = blockers(JOIN, after, awaited=[AwaitedJob(7, "mail", State.LEASED, at(0))])
    assert (in_join.words, in_join.details, in_join.opens) == (
        "It is waiting for 1 of 3 jobs of join all to end.",
        [],
        None,
    )
    assert earlier.details == ["7  mail  running", "and 2 more"]


def test_the_waits_after_the_tenth_are_only_counted():
    assert len(blockers(*[SIGNAL] * 10)) == 10
    *shown, rest = blockers(*[SIGNAL] * 12)
    assert (len(shown), rest.words) == (10, "It is waiting at 2 more steps.")


@pytest.mark.parametrize(
    ("run_after", "codes"), [(at(5), ["sleep"]), (at(6), ["sleep", "not_due"]), (NEVER, ["sleep"])]
)
def test_a_job_that_is_due_later_than_its_wait_ends_was_postponed(run_after, codes):
    found = blockers(Waiting(WaitType.SLEEP, "nap", due_at=at(5)), run_after=run_after)
    assert [one.code for one in found] == codes


@pytest.mark.parametrize(("first", "subject"), [(ID, "It is one of several jobs"), (7, "It depends on jobs")])
def test_a_job_is_in_a_cycle_or_behind_it(first, subject):
    found = cycle_blocker(job(), Cycle([first, 8], ["the order key K is held by 8"], "Cancel", may_end=False))
    assert found.words == f"{subject} that wait for each other, so it will never continue."
    assert found.details == [f"{first} → 8 → {first}", "The order key K is held by 8."]
