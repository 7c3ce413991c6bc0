"""`rota jobs cancel` and `rota jobs delete` with a filter."""

import json
import os
import pty
import signal
import subprocess

import pytest

from tests.integration.programs import ROTA, WAIT_S, clean_environment, until
from tests.integration.rota_calls import folder, refused, rota

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]  # fixtures


@pytest.fixture
def counts(rota, psql):
    """Enqueues 1,200 jobs of kind a and 3 of kind b. Returns a function that counts the jobs by kind and state."""
    psql(rota.dsn, "SELECT count(rota.enqueue('a', jsonb_build_object('n', n % 2))) FROM generate_series(1, 1200) n")
    psql(rota.dsn, "SELECT count(rota.enqueue('b')) FROM generate_series(1, 3)")
    return lambda: psql(rota.dsn, "SELECT kind, state, count(*) FROM rota.jobs GROUP BY 1, 2 ORDER BY 1, 2").split()


def test_only_the_matching_jobs_are_cancelled_and_deleted(rota, psql, counts):
    done = rota("jobs", "cancel", "--task", "a", "--payload", "n=1", "--reason", "odd", "--yes")
    assert (done.status, done.out) == (0, "Found 600 jobs: 600 queued.\n600 cancelled\n")
    assert psql(rota.dsn, "SELECT DISTINCT last_error, payload->'n' FROM rota.ended_jobs") == "odd|1"
    assert rota("jobs", "delete", "--older", "1h", "--yes").out == "No matching jobs.\n"
    assert rota.json("jobs", "delete", "--task", "a", "--yes") == {
        "matched": 1200,
        "states": {"queued": 600, "cancelled": 600},
        "outcomes": {"deleted": 1200},
        "dry_run": False,
        "interrupted": False,
    }
    job_id = psql(rota.dsn, "SELECT id FROM rota.jobs LIMIT 1")
    assert rota("jobs", "delete", job_id).out == f"{job_id} was deleted\n"
    assert counts() == ["b|queued|2"]


def test_a_delete_by_age_spares_queued_jobs_unless_their_state_is_given(rota, psql, counts):
    rota("jobs", "cancel", "--task", "a", "--yes")
    assert rota.json("jobs", "delete", "--older", "0s", "--yes")["states"] == {"cancelled": 1200}
    assert counts() == ["b|queued|3"]
    assert rota.json("jobs", "delete", "--older", "0s", "--state", "queued", "--yes")["states"] == {"queued": 3}


def test_nothing_changes_without_a_clear_selection_and_a_confirmation(rota, counts):
    before = counts()
    cases = {
        ("delete", "--yes"): "give job ids, a filter",
        ("cancel", "0197c0de", "--task", "a"): "not both",
        ("move", "0197c0de", "--priority", "1", "--dry-run"): "--dry-run counts",
        ("cancel", "--all", "--children", "--yes"): "--children works with job ids only",
        ("delete", "--state", "running", "--yes"): "Cancel a running job before",
    }
    for message, done in zip(cases.values(), rota.each(*(("jobs", *args) for args in cases)), strict=True):
        refused(done, message, status=2)
    unconfirmed = rota("jobs", "delete", "--all")
    assert unconfirmed.status == 2 and "1,203 jobs, of which 1,203 have yet to run: add --yes" in unconfirmed.err
    assert rota("jobs", "cancel", "--all", "--dry-run", "--yes").out.endswith("Dry run: nothing was changed.\n")
    assert counts() == before


@pytest.mark.matrix
@pytest.mark.parametrize("answer", ["n", "y"])
def test_a_terminal_is_asked_and_later_jobs_are_left_alone(rota, psql, counts, answer):
    status, left = (0, []) if answer == "y" else (1, ["b|queued|3"])
    ours, theirs = pty.openpty()
    environ = clean_environment({"ROTA_DSN": rota.dsn})
    argv = [*ROTA, "jobs", "delete", "--all"]
    with subprocess.Popen(argv, cwd=rota.folder, env=environ, stdin=theirs, stdout=subprocess.PIPE) as command:
        try:
            assert command.stdout.readline() == b"Found 1,203 jobs: 1,203 queued.\n"
            psql(rota.dsn, "SELECT rota.enqueue('c')")
            os.write(ours, f"{answer}\n".encode())
            assert command.wait(WAIT_S) == status
        finally:
            command.kill()
            os.close(ours)
            os.close(theirs)
    assert [line for line in counts() if line != "a|queued|1200"] == [*left, "c|queued|1"]


def test_an_interrupt_stops_between_two_transactions(rota, psql, counts):
    # The first transaction waits in this trigger until the signal has been sent.
    psql(
        rota.dsn,
        "CREATE TABLE rota.gate (); CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "
        "WHILE NOT EXISTS (SELECT FROM rota.gate) LOOP PERFORM pg_sleep(0.05); END LOOP; RETURN NULL; END $$; "
        "CREATE TRIGGER hold BEFORE DELETE ON rota.ended_jobs EXECUTE FUNCTION hold()",
    )
    sleeping = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()"
    with rota.start("jobs", "delete", "--task", "a", "--yes", "--json") as command:
        until(lambda: psql(rota.dsn, sleeping), "the first transaction")
        command.signal(signal.SIGINT)
        psql(rota.dsn, "INSERT INTO rota.gate DEFAULT VALUES")
        assert command.status() == 130
    report = json.loads(command.out)
    assert report["interrupted"] and counts()[0] == f"a|queued|{1200 - report['outcomes']['deleted']}"
