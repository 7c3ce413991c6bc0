"""The checks of `rota doctor` for jobs that could wait for ever."""

import pytest

from rota.queue.monitor.cycles import Cycle
from rota.queue.monitor.health import Level
from rota.queue.monitor.wait_health import EndlessWaits, StraySignals, UnservedJobs, WaitHealth, examine_waits

WEEK_S = 7 * 86_400


def checks(**facts):
    return examine_waits(WaitHealth(**{"jobs": 1} | facts))


def endless(waited_s=600, *, is_sleep=False, is_message=False):
    return EndlessWaits("order", is_sleep, 2, 7, "go on", waited_s, is_message)


def test_healthy_waits_are_counted_if_there_are_any():
    assert checks(jobs=0) == []
    (check,) = checks(jobs=1200)
    assert (check.level, check.words) == (Level.OK, "1,200 jobs are waiting for a time, a timeout or other jobs")


def test_an_incomplete_check_is_not_reported_as_healthy():
    (check,) = checks(stopped_after=10_000)
    assert (check.level, check.words) == (Level.NOTE, "only the oldest 10,000 waiting jobs were checked")


def test_missed_events_are_a_problem_and_the_advice_names_ten_jobs():
    (check,) = checks(missed=list(range(12)), missed_count=40)
    assert (check.level, check.words) == (Level.PROBLEM, "40 jobs are still waiting for an event that has happened")
    assert check.advice == "Run: rota jobs retry 0 1 2 3 4 5 6 7 8 9"


def test_an_end_that_was_not_passed_on_needs_the_repair_statement():
    (check,) = checks(uncopied=1, repair="INSERT")
    assert (check.level, check.words) == (Level.PROBLEM, "1 job is still waiting for jobs that have ended")
    assert check.advice.endswith("as their owner: INSERT")


@pytest.mark.parametrize(
    ("may_end", "level", "outlook"),
    [
        (False, Level.PROBLEM, "will never continue"),
        (True, Level.NOTE, "cannot continue until one of them stops waiting"),
    ],
)
def test_a_cycle_is_a_problem_unless_it_can_end(may_end, level, outlook):
    (check,) = checks(cycles=[Cycle([1, 2], ["a key is held"], "Cancel", may_end)])
    assert (check.level, check.words) == (level, f"jobs wait for each other, and {outlook}: 1 → 2 → 1; a key is held")


def test_awaited_jobs_without_a_worker_are_a_warning():
    (check,) = checks(unserved=[UnservedJobs("mail", 1, 7)])
    assert check.level is Level.WARNING
    assert check.words.startswith("1 job of task mail is holding up other jobs, such as 7,")


@pytest.mark.parametrize(("sent", "level"), [("aproval", Level.WARNING), ("shipped", Level.NOTE)])
def test_another_signal_is_a_warning_only_if_it_looks_misspelt(sent, level):
    (check,) = checks(strays=[StraySignals("order", 2, 7, "approval", sent)])
    assert (check.level, check.words) == (
        level,
        f"2 jobs of task order are waiting for signal approval, but got {sent}",
    )
    assert check.advice.endswith("run: rota jobs signal 7 approval")


@pytest.mark.parametrize(("waited_s", "level"), [(WEEK_S - 1, Level.NOTE), (WEEK_S, Level.WARNING)])
def test_an_endless_wait_becomes_a_warning_after_a_week(waited_s, level):
    assert [check.level for check in checks(endless=[endless(waited_s)])] == [level]


@pytest.mark.parametrize(
    ("wait", "words", "command"),
    [
        (endless(), "waiting for a signal without a timeout; 7 has waited 10 min for", "signal 7 'go on', or"),
        (
            endless(is_message=True),
            "waiting for a message without a timeout; 7 has waited 10 min for",
            "send 7 'go on' VALUE",
        ),
        (endless(is_sleep=True), "sleeping without an end; 7 has waited 10 min in step", "cancel 7"),
    ],
)
def test_an_endless_wait_comes_with_the_command_that_ends_it(wait, words, command):
    (check,) = checks(endless=[wait])
    assert check.words == f"2 jobs of task order are {words} go on"
    assert f"rota jobs {command}" in check.advice


def test_each_check_lists_ten_findings_with_the_notes_last():
    assert len(checks(endless=[endless()] * 10, uncopied=1)) == 11
    *listed, rest = checks(endless=[*[endless()] * 11, endless(WEEK_S)])
    assert [check.level for check in listed] == [Level.WARNING] + [Level.NOTE] * 9
    assert (rest.level, rest.words) == (Level.NOTE, "and 2 more such findings")
