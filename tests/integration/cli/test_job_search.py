"""`rota jobs list` with payload filters and a long history, and how commands mark a shared count."""

import json

import pytest

from tests.integration.programs import run_rota

pytestmark = pytest.mark.ci

ADD = """
    INSERT INTO rota.open_jobs (id, kind, payload)
    SELECT (rota.uuid_v7_head(now(), n) || rota.uuid_v7_tail())::uuid, 'mail', jsonb_build_object('order', n)
    FROM generate_series(1, {jobs}) AS n
"""


@pytest.fixture
def rota(migrated_dsn: str, tmp_path):
    return lambda *args: run_rota(args, folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})


def test_a_payload_search_says_how_far_it_looked_and_can_be_continued(rota, migrated_dsn: str, psql) -> None:
    psql(migrated_dsn, ADD.format(jobs=100))
    search = ("jobs", "list", "--payload", "order = 30", "--scan", "60")
    said = rota(*search).out
    assert said.startswith("No match in 60 jobs, back to 20")
    assert json.loads(rota(*search, "--json").out) == {
        "jobs": [],
        "next": said.split()[-1],
        "examined": 60,
        "partial": True,
    }
    rest = json.loads(rota(*search, "--json", "--cursor", said.split()[-1]).out)
    (found,) = rest["jobs"]
    assert found["id"] == psql(migrated_dsn, "SELECT id FROM rota.jobs WHERE payload->>'order' = '30'")
    assert (rest["next"], rest["examined"], rest["partial"]) == (None, 40, False)
    refused = rota("jobs", "list", "--payload", "order")
    assert refused.status == 2 and "FIELD=VALUE" in refused.err


def test_a_long_queue_is_listed_completely_and_its_count_is_marked(rota, migrated_dsn: str, psql) -> None:
    psql(migrated_dsn, ADD.format(jobs=25_001))
    psql(migrated_dsn, "UPDATE rota.open_jobs SET created_at = now() - interval '2 days' WHERE payload->>'order' = '3'")
    listed = json.loads(rota("jobs", "list", "--older", "1d", "--json").out)
    assert (len(listed["jobs"]), listed["next"]) == (1, None)
    overview = rota("admin", "jobs").out
    assert "25,001" in overview and "Queued jobs as of" in overview
    assert "25,001 due as of" in rota("top", "--once").out
    assert "25,001 jobs are due as of" in rota("doctor", "--json").out
    assert "as_of" in json.loads(rota("top", "--json").out)
