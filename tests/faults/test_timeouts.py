"""Jobs that time out in every isolation cost their neighbours nothing."""

import json

import pytest

from tests.faults.conftest import assert_no_internal_errors
from tests.faults.processes import alive, ready, until, workers

pytestmark = pytest.mark.ci

HEALTHY = ("healthy_plain", "healthy_child", "healthy_coroutine")
HANGING = ("coroutine", "deaf_coroutine", "plain", "deaf_child", "blocking_coroutine", "healthy_plain")


def test_healthy_jobs_run_once_beside_jobs_that_time_out(jobs, migrated_dsn, tmp_path):
    def add(kind, name, timeout_s=None):
        path = tmp_path / name
        path.touch()
        query = "SELECT id FROM rota.enqueue(%s, to_jsonb(%s::text), timeout_s => %s)"
        return jobs.conn.execute(query, (kind, str(path), timeout_s)).fetchone()[0], path

    settings = {"ROTA_POLL_S": "0.2", "ROTA_TIMEOUT_GRACE_S": "0.5"}
    with workers("tests.faults.timeout_program:app", tmp_path, dsn=migrated_dsn, **settings) as team:
        worker = ready(team.start())
        healthy = [add(kind, kind) for kind in HEALTHY]
        until(lambda: all(path.read_text() for _, path in healthy), what="the healthy jobs start")
        hanging = {kind: add(kind, f"hanging_{kind}", 2 if kind in HEALTHY else None) for kind in HANGING}

        errors = {}
        for kind, (job, path) in hanging.items():
            assert jobs.wait(job, "failed").tries == 2
            query = "SELECT error FROM rota.tries WHERE job_id = %s"
            errors[kind] = [error for (error,) in jobs.conn.execute(query, (job,))]
            assert len(errors[kind]) == 2
            assert all(error.startswith("JobTimeout: The job exceeded its timeout of 2 s") for error in errors[kind])
            words = path.read_text().split()
            assert "overlap" not in words
            assert not any(alive(int(word)) for word in words if word.isdigit())
        assert any("its process was killed" in error for error in errors["deaf_child"])
        assert any("it was abandoned" in error for error in errors["deaf_coroutine"])

        (tmp_path / "release").touch()
        for job, path in healthy:
            row = jobs.wait(job, "done")
            assert (row.tries, row.lease_epoch, path.read_text()) == (1, 1, "start\n")
        assert worker.is_running and len(worker.logged("worker started")) == 1
    assert_no_internal_errors(team)


def test_a_coroutine_that_blocks_the_event_loop_is_interrupted(jobs, migrated_dsn, tmp_path):
    def add(kind, payload):
        return jobs.conn.execute("SELECT id FROM rota.enqueue(%s, %s)", (kind, json.dumps(payload))).fetchone()[0]

    # One claim takes both jobs.
    neighbour, blocker = add("same_timeout", False), add("same_timeout", True)
    settings = {"ROTA_POLL_S": "0.2", "ROTA_TIMEOUT_GRACE_S": "0.5"}
    with workers("tests.faults.timeout_program:app", tmp_path, dsn=migrated_dsn, **settings) as team:
        worker = ready(team.start())
        assert "timeout of 5 s (timeout_program.py:" in jobs.wait(blocker, "failed").last_error
        assert jobs.wait(neighbour, "done").lease_epoch == 1

        paths = [tmp_path / kind for kind in HEALTHY]
        for path in paths:
            path.touch()
        healthy = [add(path.name, str(path)) for path in paths]
        until(lambda: all(path.read_text() for path in paths), what="the healthy jobs start")
        for job in [add("blocks_the_loop", how) for how in ("task", "regex", "catches")]:
            assert jobs.wait(job, "failed").last_error.startswith("JobTimeout: The job exceeded its timeout of 2 s")
        (tmp_path / "release").touch()
        assert [jobs.wait(job, "done").lease_epoch for job in healthy] == [1, 1, 1]
        assert [path.read_text() for path in paths] == ["start\n"] * 3
        assert worker.is_running and len(worker.logged("worker started")) == 1
    assert_no_internal_errors(team)
