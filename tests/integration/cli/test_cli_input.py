"""Kinds, states and job ids as users type and copy them."""

import json
import re
from datetime import datetime

import pytest

from tests.integration.cli.test_cli_jobs import add_sample_jobs, on_terminal, shown_ids
from tests.integration.programs import ROTA, until
from tests.integration.rota_calls import Rota, at, folder, refused, rota
from tests.postgres_servers import Psql

__all__ = ["folder", "rota"]  # fixtures

WARNING = "Unknown task 'send_emial': no worker, schedule or recent job has it. Did you mean send_email?"


def test_pausing_an_unknown_kind_warns_and_pauses(rota: Rota, psql: Psql):
    psql(rota.dsn, "SELECT rota.enqueue('send_email')")
    done = rota("pause", "send_emial")
    assert (done.status, done.err) == (0, f"rota: warning: {WARNING}\n")
    as_json = rota("pause", "send_emial", "--json")
    assert json.loads(as_json.err) == {"warning": WARNING}
    assert [pause["name"] for pause in json.loads(as_json.out)] == ["send_emial"]
    assert "Did you mean send_email?" in rota("pause", "shop.tasks.SEND_EMAIL").err


@pytest.mark.soak
def test_kinds_of_workers_and_of_jobs_in_any_state_get_no_warning(rota: Rota):
    at(rota.dsn, add_sample_jobs)
    with rota.start("worker", "shop:app", "--alone") as worker:
        worker.says("worker started")
        until(lambda: rota.json("top")["servers"], "the worker's registration")
        answers = rota.each(*(("pause", kind) for kind in ("hello", "resize", "build", "mail", "scan", "later")))
    assert {(done.status, done.err) for done in answers} == {(0, "")}


def test_other_commands_suggest_the_kind_too(rota: Rota, psql: Psql):
    psql(rota.dsn, "SELECT rota.enqueue('send_email')")
    for done in rota.each(
        ("jobs", "list", "--task", "send_emial", "--task", "send_email"),
        ("jobs", "retry", "--failed", "--task", "send_emial"),
    ):
        assert (done.status, done.err) == (0, f"rota: warning: {WARNING}\n")
    rota("pause", "send_email")
    resumed = rota("resume", "send_emial")
    assert resumed.status == 1 and "Did you mean send_email?" in resumed.out


@pytest.mark.soak
def test_a_misspelled_pass_gets_a_suggestion(rota: Rota):
    (rota.folder / "nightly.py").write_text("import rota\napp = rota.App()\n@app.every(hours=1)\ndef clean_up(): ...")
    with rota.start("worker", "nightly:app", "--alone"):
        until(lambda: rota.json("schedules", "list", "--in-code"), "the pass")
        for done in rota.each(
            *(("schedules", command, "cleanup", "--in-code") for command in ("run", "pause", "resume"))
        ):
            refused(done, "There is no schedule 'cleanup' in the code. Did you mean clean_up?", status=1)


@pytest.mark.soak
def test_states_are_accepted_by_their_usual_names(rota: Rota):
    ids = at(rota.dsn, add_sample_jobs)
    expected = {
        "running": [ids.leased],
        "FAILED": [ids.failed],
        "canceled": [ids.cancelled],
        "Succeeded": [ids.done],
        "pending, running,": [ids.waiting, ids.leased, ids.queued],
        "failed,dead": [ids.failed],
    }
    answers = rota.each(*(("jobs", "list", "--json", "--state", word) for word in expected))
    assert [shown_ids(json.loads(done.out)) for done in answers] == list(expected.values())
    refused(rota("jobs", "list", "--state", "done,faild"), "'faild' is not one of", "Did you mean failed?", status=2)
    refused(rota("jobs", "list", "--state", ""), "'' is not one of", status=2)


@pytest.mark.soak
def test_a_listed_id_identifies_its_job_among_jobs_of_the_same_microsecond(rota: Rota, psql: Psql):
    kind = "a_kind_with_a_name_that_fills_a_narrow_terminal"
    psql(rota.dsn, f"SELECT rota.enqueue('{kind}') FROM generate_series(1, 4)")
    # Concurrent batches make ids that differ only in their random half. The twins are of a kind that is not listed.
    ids = [
        "01900000-0000-7000-8000-000000000001",
        "01900000-0000-7000-8000-000000000002",
        "01900000-0000-7001-8000-000000000001",
        "01900000-0000-7001-9000-000000000001",
    ]
    for new, old in zip(ids, psql(rota.dsn, "SELECT id FROM rota.jobs").split(), strict=True):
        psql(rota.dsn, f"UPDATE rota.open_jobs SET id = '{new}' WHERE id = '{old}'")
    psql(rota.dsn, f"UPDATE rota.open_jobs SET kind = 'twin' WHERE id IN ('{ids[1]}', '{ids[2]}')")
    assert rota("jobs", "cancel", ids[1]).status == 0
    alone = psql(rota.dsn, f"SELECT id FROM rota.enqueue('{kind}')")
    listed = on_terminal([*ROTA, "jobs", "list", "--task", kind], rota, columns=80)
    short = re.findall(r"[0-9a-f]{8}-[0-9a-f…-]+", listed)
    assert short == [alone[:18], ids[3][:23], ids[0]]
    assert [job["id"] for job in rota.json("jobs", "show", *short)] == [alone, ids[3], ids[0]]
    refused(rota("jobs", "why", ids[0][:18]), f"such as {ids[1]} and {ids[0]}: give more digits", status=2)


def test_an_id_may_be_quoted_as_jq_prints_it(rota: Rota, psql: Psql):
    job_id = psql(rota.dsn, "SELECT id FROM rota.enqueue('page')")
    assert rota.json("jobs", "show", f'"{job_id}"\r')[0]["id"] == job_id


@pytest.mark.ci
def test_options_for_a_time_take_units(rota: Rota):
    assert rota.json("runner", "code", "--org", "acme", "--minutes", "90s")["valid_s"] == 90
    assert rota.json("runner", "code", "--org", "acme", "--minutes", "2")["valid_s"] == 120
    assert rota.json("runner", "credential", "--overlap-minutes", "2h")["overlap_s"] == 7200
    (pause,) = rota.json("pause", "--all", "--for", "1h30m")
    assert (datetime.fromisoformat(pause["until"]) - datetime.fromisoformat(pause["paused_at"])).seconds == 5400
    refused(rota("top", "--every", "2h"), "'2h' is out of range: use at most 3,600 seconds.", status=2)
    refused(rota("exec", "echo", "--timeout", "30s", "--wait", "soon"), "'--wait': 'soon': use a duration", status=2)


def test_h_shows_the_help_unless_it_is_for_another_program(rota: Rota):
    assert rota("jobs", "list", "-h").out.startswith("Usage: ")
    assert rota("runner", "check-argv", "ffmpeg", "-h").out == "ffmpeg -h\n"
