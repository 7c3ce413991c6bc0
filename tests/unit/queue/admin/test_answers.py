"""What `app.jobs` returns for the jobs that it lists and changes."""

from rota.queue.admin.actions import ActionOutcome, ActionResult
from rota.queue.admin.answers import JobChanges, changes_of, listed_job
from rota.queue.admin.hidden_fields import SEALED
from rota.queue.job import State
from tests.unit.queue.stored_job import A, B, C, job_row


def test_a_listed_job_has_its_status_payload_and_metadata():
    job = listed_job(job_row(state=State.DONE, payload='{"to": 7}', trace='\n{"user": 1}'), result=3, waits=())
    assert (job.id, job.state, job.result, job.payload, job.metadata) == (A, State.DONE, 3, {"to": 7}, {"user": 1})


def test_a_job_without_stored_input_has_an_empty_payload():
    job = listed_job(job_row(), result=None, waits=())
    assert (job.payload, job.metadata) == ({}, {})


def test_the_sealed_part_of_a_payload_is_not_listed():
    job = listed_job(job_row(payload=f'{{"{SEALED}": "secret", "to": 7}}'), result=None, waits=())
    assert job.payload == {SEALED: "(hidden 1)", "to": 7}


def test_a_dependent_is_listed_unless_it_was_changed_itself():
    results = [ActionResult(A, ActionOutcome.STOPPING, dependents=(B, C)), ActionResult(B, ActionOutcome.CANCELLED)]
    assert changes_of(results, named=[]) == JobChanges([B, A], {}, dependents=[C])


def test_changed_jobs_are_listed_once_and_newest_first():
    results = [ActionResult(job_id, ActionOutcome.RETRIED) for job_id in (B, A, C, A)]
    assert changes_of(results, named=[A]) == JobChanges([C, B, A], {})


def test_a_skipped_job_has_its_reason_and_a_named_job_without_a_result_did_not_match():
    results = [ActionResult(A, ActionOutcome.KEY_HELD)]
    assert changes_of(results, named=[A, B]) == JobChanges([], {A: "key_held", B: "no_match"})


def test_a_job_that_was_changed_as_a_relative_is_not_also_skipped():
    results = [ActionResult(A, ActionOutcome.CANCELLED), ActionResult(A, ActionOutcome.ENDED)]
    assert changes_of(results, named=[A]) == JobChanges([A], {})
