"""The `rota jobs` commands on jobs that have steps or wait for other jobs."""

import json
from uuid import UUID, uuid4

import pytest

from rota.queue.job import Finish, Outcome, State
from rota.queue.steps import Sleep
from tests.integration.programs import run_rota
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811


@pytest.fixture
def rota(tmp_path, migrated_dsn):
    def run(*args, status=0):
        done = run_rota(list(map(str, args)), folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
        assert done.status == status, done
        return done.out + done.err

    return run


async def test_waiting_jobs_say_what_they_wait_for_and_have_no_due_time(jobs, rota):
    order = await jobs.awaiting_approval()
    film = await jobs.start("film")
    part = await film.spawn("first")
    await film.join("parts", [part, order])
    await film.suspend("parts")
    listed, shown = rota("jobs", "list"), rota("jobs", "show", order, film.id)
    assert "waiting for signal approval" in listed and "waiting for 2 jobs of join parts" in listed
    assert '{"amount":7}' in shown and "no timeout" in shown and "0 of 2 jobs ended" in shown
    assert f"└─ {part}  part (first)  queued" in shown
    assert f"└─ {order}  order  waiting for signal approval" in shown
    why = rota("jobs", "why", order)
    assert "9999-01-01" not in listed + shown + why
    assert "still waits for signal approval" in rota("jobs", "retry", order)

    (report,) = json.loads(rota("jobs", "show", film.id, "--json"))
    assert (report["run_after"], report["waiting_for"][0]["name"]) == (None, "parts")
    assert [(step["name"], step["child_id"]) for step in report["steps"]] == [("first", str(part)), ("parts", None)]
    assert report["related"]["joins"][0]["counts"] == {"queued": 2}
    assert json.loads(rota("top", "--json"))["waiting_for"]["jobs"] == {"join": 1}
    assert "task part is holding up other jobs" in rota("doctor", status=1)


@pytest.mark.ci
async def test_a_signal_is_sent_once_and_a_misspelled_name_causes_a_warning(jobs, rota):
    job_id = await jobs.awaiting_approval()
    assert "Did you mean 'approval'?" in rota("jobs", "signal", job_id, "aproval")
    assert "No such option: --jsno" in rota("jobs", "signal", job_id, "approval", "--jsno", status=2)
    assert "Value: -5" in rota("jobs", "signal", job_id, "approval", "-5")
    assert json.loads(rota("jobs", "signal", job_id, "approval", "--json", status=1))["sent"] is False
    rota("jobs", "signal", job_id, "code", "42", "--text")
    rota("jobs", "signal", job_id, "shift", "-2h")
    stored = {step.name: step.result for step in (await jobs.store.steps.load(job_id)).steps}
    assert (stored["aproval"], stored["approval"], stored["code"]) == ("true", "-5", '"42"')
    assert stored["shift"] == '"-2h"', "the h is not the option -h"
    unsignalled = await jobs.awaiting_approval(kind="refund")
    rota("jobs", "cancel", job_id, unsignalled)
    assert "the job has ended" in rota("jobs", "signal", job_id, "late", status=1)
    assert "unfinished" in rota("jobs", "show", unsignalled)


async def test_a_retry_from_a_step_checks_every_job_first(jobs, rota):
    run = await jobs.start()
    for name in ("charge", "ship", "mail"):
        await run.step(name)
    await run.end(Outcome.FAILED)
    other = await jobs.awaiting_approval()
    assert "Did you mean ship?" in rota("jobs", "retry", run.id, "--from-step", "shipp", status=1)
    assert "Its steps: charge, approval" in rota("jobs", "retry", run.id, other, "--from-step", "ship", status=1)
    assert "not both" in rota("jobs", "retry", run.id, "--from-step", "ship", "--restart", status=2)
    assert "Every job runs again from its first step" in rota("jobs", "retry", "--failed", "--restart", status=2)
    assert len(await jobs.step_names(run.id)) == 3
    assert "from step ship" in rota("jobs", "retry", run.id, "--from-step", "ship")
    assert "from its first step" in rota("jobs", "retry", other, "--restart")
    assert (await jobs.step_names(run.id), await jobs.step_names(other)) == (["charge"], [])


@pytest.mark.ci
async def test_a_job_is_added_after_others(jobs, rota, tmp_path):
    first, second = await jobs.start(), await jobs.start()
    assert "use --delay" in rota("jobs", "add", "order", "{}", "--after", "10m", status=2)
    assert "There is no job" in rota("jobs", "add", "order", "{}", "--after", "0" * 8, status=1)
    assert "use cancel or run" in rota("jobs", "add", "order", "{}", "--if-failed", "skip", status=2)
    lines = [{"kind": "order", "after": [str(second.id)]}, {"kind": "order", "if_failed": "run"}]
    (tmp_path / "jobs.jsonl").write_text("\n".join(map(json.dumps, lines)))
    added = json.loads(rota("jobs", "add", "--file", "jobs.jsonl", "--after", str(first.id)[:23], "--json"))
    both, tolerant = (job["id"] for job in added)
    assert "still waits for 2 earlier jobs" in rota("jobs", "move", both, "--delay", "0s")
    await first.end(Outcome.FAILED)
    assert f"cancelled again: It was to run after job {first.id}" in rota("jobs", "retry", both, status=1)
    assert str((await jobs.claim("order")).id) == tolerant
    assert "was cancelled: It was to run after job" in rota("jobs", "add", "order", "{}", "--after", first.id)


async def test_a_job_that_is_cancelled_as_it_is_added_is_reported_as_json(jobs, rota):
    first = await jobs.start()
    await first.end(Outcome.FAILED)
    (added,) = json.loads(rota("jobs", "add", "order", "{}", "--after", first.id, "--json"))
    assert added["created"]
    assert (await jobs.row(UUID(added["id"]))).state is State.CANCELLED


async def test_show_warns_if_the_role_cannot_read_steps(jobs, rota, psql):
    job_id, role = await jobs.awaiting_approval(), f"reader_{uuid4().hex}"
    grants = f"GRANT USAGE ON SCHEMA rota TO {role}; GRANT SELECT ON ALL TABLES IN SCHEMA rota TO {role}"
    psql(jobs.dsn, f"CREATE ROLE {role} LOGIN; {grants}; REVOKE SELECT ON rota.steps FROM {role}")
    try:
        shown = rota("jobs", "show", job_id, "--dsn", jobs.dsn.replace("//rota@", f"//{role}@"))
    finally:
        psql(jobs.dsn, f"DROP OWNED BY {role}; DROP ROLE {role}")
    assert "Grant it SELECT on rota.steps" in shown


@pytest.mark.ci
async def test_a_sleep_is_ended_and_a_compensation_is_shown_and_forced(jobs, rota):
    run = await jobs.start()
    await jobs.store.steps.compensation_request(run.lease)
    await jobs.store.steps.write([Sleep(run.lease, "cool off", 1, 3600)])
    await run.suspend("cool off")
    assert f"rota jobs wake {run.id} 'cool off'" in rota("jobs", "why", run.id)
    assert "waiting for the end of sleep cool off" in rota("jobs", "wake", run.id, "cool", status=1)
    assert "continues" in rota("jobs", "wake", run.id, "cool off")
    assert json.loads(rota("jobs", "wake", run.id, "--json", status=1))["woken"] is False

    assert "asked to compensate" in rota("jobs", "cancel", run.id)
    assert "asked to stop" in rota("jobs", "cancel", "--all", "--yes")
    assert "compensating since" in rota("jobs", "show", run.id)
    assert "compensating" in [gate["code"] for gate in json.loads(rota("jobs", "why", run.id, "--json"))["gates"]]
    assert "job ids only" in rota("jobs", "cancel", "--all", "--force", status=2)
    assert "is cancelled" in rota("jobs", "cancel", run.id, "--force")
    assert "has already ended" in rota("jobs", "wake", run.id, status=1)


async def test_a_filter_skips_undone_work_and_says_what_to_type(jobs, rota):
    undone, other, refund = await jobs.start("order"), await jobs.start("order"), await jobs.add("refund")
    await undone.step("charge")
    await jobs.store.finish(
        [Finish(undone.lease, Outcome.FAILED, undo_jobs=(refund,)), Finish(other.lease, Outcome.FAILED)]
    )
    output = rota("jobs", "retry", "--failed", "--yes", status=1)
    assert "its work may have been undone" in output and f"`rota jobs retry {undone.id}`" in output
    assert [(await jobs.row(run.id)).state for run in (undone, other)] == ["failed", "queued"]
    assert "is queued" in rota("jobs", "retry", undone.id)
