"""What a pause does to a typed name and to an existing pause, and how its consequences are worded."""

import pytest

from rota.queue.pause import Pause, PauseScope, PauseTarget, describe_pauses
from rota.queue.pause_plan import JOBS_READ_MAX, Backlog, Naming, PauseFacts, PauseRequest, name_target, plan_pause
from tests.unit.queue.stored_job import NOW, at

VIDEO = PauseTarget(PauseScope.QUEUE, "video")


def tenant(name):
    return PauseTarget(PauseScope.TENANT, name)


def plan(*, note_was="do NOT resume", ends_s=None, by="bob", **request):
    existing = Pause(VIDEO.scope, VIDEO.name, note_was, "ann", NOW, ends_s and at(ends_s))
    return plan_pause(PauseRequest(VIDEO, by, **request), PauseFacts(Naming(VIDEO), Backlog(3), existing, NOW))


@pytest.mark.parametrize(
    ("typed", "known", "name", "warning"),
    [
        ("globex ", ["globex"], "globex", None),
        ("globex ", ["globex "], "globex ", None),
        ("globex ", ["globex", "globex "], "globex ", "invisible character in its name. Did you mean globex?"),
        ("globex", ["globex "], "globex", "recent job has it. Did you mean 'globex '?"),
        ("glo\u200bbex", ["globex"], "glo\u200bbex", "recent job has it. Did you mean globex?"),
        ("initech\u00a0", ["globex"], "initech", "Unknown tenant 'initech': no worker, schedule or recent job has it."),
    ],
)
def test_a_typed_name_stands_for_one_in_use_or_gets_a_warning(typed, known, name, warning):
    naming = name_target(tenant(typed), known)
    assert naming.target == tenant(name)
    assert naming.warning is None if warning is None else naming.warning.endswith(warning)


def test_the_pause_of_an_unknown_name_does_not_claim_to_hold_jobs():
    facts = PauseFacts(Naming(VIDEO, is_known=False), Backlog(), None, NOW)
    assert plan_pause(PauseRequest(VIDEO, "bob"), facts).outcome.startswith("No job is held yet.")


@pytest.mark.parametrize(
    ("options", "loss"),
    [
        ({"for_s": 60}, "end it sooner"),
        ({"for_s": 60, "by": "ann"}, "end it sooner"),
        ({"for_s": 60, "ends_s": 61}, "end it sooner"),
        ({"note": "deploy"}, "replace its note"),
        ({"note": "deploy", "for_s": 60}, "replace its note and end it sooner"),
    ],
)
def test_losing_a_note_or_time_needs_replace(options, loss):
    refusal = plan(**options).refusal
    assert refusal.endswith(f"would {loss}.") and "ann" in refusal and "do NOT resume" in refusal
    replaced = plan(**options, replace=True)
    assert (replaced.refusal, replaced.note, replaced.for_s) == (None, options.get("note"), options.get("for_s"))


@pytest.mark.parametrize(
    ("options", "note"),
    [
        ({}, "do NOT resume"),
        ({"ends_s": 60}, "do NOT resume"),
        ({"ends_s": 60, "for_s": 61}, "do NOT resume"),
        ({"note": "deploy", "by": "ann"}, "deploy"),
        ({"note": "deploy", "note_was": None}, "deploy"),
    ],
)
def test_a_repeated_pause_may_last_longer_and_reports_the_one_before(options, note):
    planned = plan(**options)
    assert (planned.refusal, planned.note) == (None, note)
    assert "holds 3 queued jobs" in planned.outcome and "the pause that ann set" in planned.outcome


@pytest.mark.parametrize(
    ("backlog", "words"),
    [
        (Backlog(3), None),
        (Backlog(0, 0, (VIDEO,)), "New jobs are"),
        (Backlog(3, 1, (VIDEO,)), "Of 3 queued jobs, 1 is"),
        (Backlog(JOBS_READ_MAX, 2, (VIDEO,)), "Of at least 5,000 queued jobs, 2 are"),
    ],
)
def test_the_other_pauses_are_named(backlog, words):
    assert backlog.still_held == (words and f"{words} still held by the pause of the queue video.")


def test_a_sentence_names_only_a_few_pauses():
    assert describe_pauses(map(tenant, "abcdefga")).endswith("the tenant d, the tenant e and 2 more")
