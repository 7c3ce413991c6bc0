"""The words for actions on jobs, and the checks of a move."""

from uuid import UUID

import pytest

from rota.console.access import User
from rota.console.models.job_actions import bulk_report, destination, job_outcome, not_retried, summary
from rota.console.problems import Problem
from rota.queue.admin.actions import Action, ActionOutcome, ActionResult
from rota.queue.admin.bulk import BulkAction
from rota.queue.admin.consequences import NO_EFFECTS
from rota.queue.monitor.search import PayloadMatch, SearchFilter

ID = UUID(int=1)


def outcome(name, *notes, number=1):
    return job_outcome(ActionResult(UUID(int=number), ActionOutcome(name), notes=notes))


def test_only_a_move_has_a_destination():
    assert destination(Action.MOVE, "mail", User("ann", "operator", None)) == "mail"
    assert destination(Action.CANCEL, "mail", User("ann", "operator", "acme")) is None


@pytest.mark.parametrize(
    ("to_queue", "tenant", "status", "field"),
    [
        ("mail", "acme", 403, None),
        (None, None, 400, "to_queue"),
        ("", None, 400, "to_queue"),
        ("a\x00", None, 400, "to_queue"),
    ],
)
def test_a_move_needs_a_user_of_the_deployment_and_a_valid_queue(to_queue, tenant, status, field):
    with pytest.raises(Problem) as raised:
        destination(Action.MOVE, to_queue, User("ann", "admin", tenant))
    assert (raised.value.status, raised.value.field) == (status, field)


def test_only_a_change_has_the_notes_of_its_plan():
    changed, refused = outcome("retried", "One.", "Two."), outcome("queued", "One.")
    assert (changed.changed, changed.message) == (True, "The job was queued again. One. Two.")
    assert (refused.changed, refused.message) == (False, "The job is already queued.")


def test_a_summary_counts_the_changes_and_then_gives_the_first_sentence_of_each_refusal():
    results = [
        outcome("locked"),
        outcome("ended"),
        outcome("ended"),
        outcome("stopping"),
        *[outcome("cancelled")] * 1000,
    ]
    assert summary(results) == (
        "1,000 jobs were cancelled. 1 job was asked to stop. "
        "1 job was skipped (another transaction has locked the job). 2 jobs were skipped (the job has already ended)."
    )


@pytest.mark.parametrize(("jobs", "rest"), [(3, ""), (5, " The plans of 2 more jobs have notes too.")])
def test_a_summary_quotes_the_notes_of_three_jobs(jobs, rest):
    results = [outcome("retried", number=99), *(outcome("retried", "Note.", number=number) for number in range(jobs))]
    quoted = " ".join(f"Job {UUID(int=number)}: Note." for number in range(3))
    assert summary(results) == f"{jobs + 1} jobs were queued again. {quoted}{rest}"


def test_dependents_are_mentioned_only_if_there_are_some():
    assert (not_retried([]), not_retried([ID])) == ("", f" Dependents not retried: job {ID}.")


@pytest.mark.parametrize(("payloads", "condition"), [(True, "id=7"), (False, "(hidden)")])
def test_a_bulk_report_lists_each_outcome_with_its_own_examples(payloads, condition):
    held = ActionResult(ID, ActionOutcome.KEY_HELD, holder=UUID(int=2))
    fields = {
        "filter": SearchFilter(payload=(PayloadMatch(("id",), "7"),)),
        "outcomes": {ActionOutcome.KEY_HELD: 2, ActionOutcome.RETRIED: 5},
        "skipped": [held],
        "effects": NO_EFFECTS,
    }
    report = bulk_report(BulkAction(**dict.fromkeys(BulkAction.__dataclass_fields__) | fields), payloads=payloads)
    assert (report.handled, report.changed, report.filter.payload) == (7, 5, (condition,))
    assert [(one.changed, one.message, one.jobs, [job.holder for job in one.examples]) for one in report.outcomes] == [
        (True, "Queued again.", 5, []),
        (False, "Another job holds the job's uniqueness key.", 2, [held.holder]),
    ]
