"""Jobs as the API returns them: their contents, runs, actions and counts."""

from uuid import UUID

import pytest
from msgspec import Raw

from rota.console.models.jobs import JobTry, actions_for, listed_job, log_line, raw_json, runs_of, tab_counts
from rota.queue.admin.actions import Action, Actor
from rota.queue.admin.details import BatchSummary, StoredJson
from rota.queue.history.tries import StoredLogEntry, Try, TryEnd
from rota.queue.job import State
from rota.queue.monitor.overview import JobCount
from rota.queue.monitor.waits import Waiting, WaitType
from rota.queue.steps import NEVER
from tests.unit.console.models.rows import NOW, ago, job_row

LATER = ago(-1)


def stored_try(epoch, stopped_at=None):
    return Try(
        UUID(int=1), epoch, "w1", ago(60), None, ago(50), stopped_at, TryEnd.RETRY, "boom", 0, "OSError", "f1", "trace"
    )


def actions(job, *, batch=None, waits=(), tenant=None):
    return actions_for(job, batch, waits, actor=Actor("ann", tenant))


@pytest.mark.parametrize(
    ("preview", "shown"),
    [
        (StoredJson("{}", True), ("{}", 0.5, "half")),
        (StoredJson('{"a', False), ('{"a…', 0.5, "half")),
        (None, (None, None, None)),
    ],
)
def test_a_listed_job_has_its_progress_only_with_its_payload(preview, shown):
    listed = listed_job(job_row("leased", progress='{"fraction": 0.5, "text": "half"}'), preview, [])
    assert (listed.payload_preview, listed.progress_fraction, listed.progress_text) == shown


def test_a_listed_job_has_a_short_error_and_no_due_time_if_it_waits_forever():
    listed = listed_job(job_row(run_after=NEVER, last_error="e" * 501, leased_by="w1"), None, [])
    assert (listed.run_after, listed.last_error, listed.worker) == (None, "e" * 500, "w1")


def test_only_complete_json_is_passed_on():
    values = (StoredJson("[1.10]", True), StoredJson("[1.", False), None)
    assert [raw_json(value) for value in values] == [Raw(b"[1.10]"), Raw(b"null"), Raw(b"null")]


@pytest.mark.parametrize(("stopped_at", "ended_at"), [(None, ago(50)), (ago(40), ago(40))])
def test_a_run_lasts_until_its_worker_has_stopped_it(stopped_at, ended_at):
    assert runs_of(job_row(), [stored_try(1, stopped_at)]) == [
        JobTry(1, "w1", ago(60), ended_at, "retry", "boom", "OSError", "f1", "trace")
    ]


@pytest.mark.parametrize(("state", "finished_at", "outcome"), [("leased", None, "running"), ("done", NOW, "done")])
def test_the_current_run_or_an_immediate_success_follows_the_stored_tries(state, finished_at, outcome):
    job = job_row(state, lease_epoch=2, leased_by="w2", started_at=ago(5), finished_at=finished_at)
    assert runs_of(job, [stored_try(1)])[1:] == [JobTry(2, "w2", ago(5), finished_at, outcome)]
    assert len(runs_of(job, [stored_try(2)])) == 1


@pytest.mark.parametrize(("state", "started_at"), [("queued", NOW), ("failed", NOW), ("done", None)])
def test_no_run_is_invented_for_other_jobs(state, started_at):
    assert runs_of(job_row(state, started_at=started_at), []) == []


@pytest.mark.parametrize(
    ("changes", "wait", "offered"),
    [
        pytest.param({}, None, True, id="scheduled"),
        pytest.param({}, WaitType.RETRY, True, id="a step's backoff"),
        pytest.param({}, WaitType.SIGNAL, False, id="a signal"),
        pytest.param({"run_after": NOW}, None, False, id="due"),
        pytest.param({"key_stage": "order"}, None, False, id="a key"),
        pytest.param({"dedupe_key": "pass:mail"}, None, False, id="a schedule's run"),
    ],
)
def test_run_now_is_offered_for_a_job_that_waits_only_for_its_time(changes, wait, offered):
    job = job_row(**{"run_after": LATER} | changes)
    assert (Action.RUN_NOW in actions(job, waits=[Waiting(wait)] if wait else [])) is offered


@pytest.mark.parametrize(("is_open", "offered"), [(True, ["retry"]), (False, ["retry", "delete"])])
def test_a_job_of_an_open_batch_cannot_be_deleted(is_open, offered):
    assert actions(job_row("failed"), batch=BatchSummary(UUID(int=2), is_open, {}, True, None)) == offered


def test_the_jobs_of_runners_and_of_rota_itself_have_fewer_actions():
    assert actions(job_row("failed", place="runner")) == []
    assert actions(job_row("failed", kind="rota.webhook"), tenant="acme") == []
    assert actions(job_row("failed"), tenant="acme") == ["retry", "delete"]


def test_a_log_record_without_fields_has_an_empty_object():
    assert log_line(StoredLogEntry(UUID(int=1), 1, 1, NOW, "info", "sent", None)).fields == Raw(b"{}")


def test_the_tabs_count_the_selected_tasks_with_prefetched_jobs_apart():
    counts = [
        JobCount("mail", State.QUEUED, 10, due=4, retrying=1, suspended=2),
        JobCount("mail", State.LEASED, 7, prefetched=2),
        JobCount("scan", State.QUEUED, 100, due=100),
    ]
    of_mail = {
        "queued": 10,
        "due": 4,
        "retrying": 1,
        "suspended": 2,
        "scheduled": 3,
        "leased": 5,
        "prefetched": 2,
        "all": 17,
    }
    assert {tab: jobs for tab, jobs in tab_counts(counts, ["mail"]).items() if jobs} == of_mail
    assert {tab: jobs for tab, jobs in tab_counts(counts, []).items() if jobs} == of_mail | {
        "queued": 110,
        "due": 104,
        "all": 117,
    }
