"""The keys, schedules, messages, streams, races and journal that release 0.3.0 stored continue after an upgrade."""

import itertools
import json

import pytest

from tests.compat.bank_scenario import KINDS, start_worker, start_workspace_worker
from tests.compat.deployment import environ_of, on_both_releases, restore


@pytest.fixture
def site(tmp_path, dsn):
    with restore("0.3.0", tmp_path / "bank", dsn) as deployment:
        deployment.json("migrate", "up")
        yield deployment


def outcomes(site, kind, order="id"):
    rows = site.sql(f"SELECT state, result FROM rota.jobs WHERE kind = '{kind}' ORDER BY {order}")
    return [result if state == "done" else state for state, result in rows]


def stream(site, kind):
    lines = site.rota("jobs", "stream", *site.job_ids(f"kind = '{kind}'"), "--json").out.splitlines()
    return [(item["offset"], item["value"]) for item in map(json.loads, lines)]


@on_both_releases
def test_open_work_continues_under_its_stored_conditions(site, worker):
    (loan,) = site.job_ids("kind = 'loan'")
    for name in ("offer", "discount"):
        assert "lost a race" in site.rota("jobs", "signal", loan, name, "7").err
    site.json("jobs", "signal", loan, "signature", "7")
    say = ("jobs", "send", "--key", "chat:zoë", "say")
    assert site.rota(*say, "a duplicate", "--idempotency-key", "first").status == 1
    site.json(*say, "bye")
    start_worker(site, "bank", "--queue", "default,night", **environ_of(worker))
    site.wait_until(f"count(*) = 1 FROM rota.open_jobs WHERE {KINDS} AND kind NOT IN ('post', 'statement', 'advert')")

    assert outcomes(site, "notify") == [["in time", "new"], "queued", "expired"]
    assert outcomes(site, "quote") == [["EUR", "recorded"], ["USD", "new"], ["JPY", "new"], ["CHF", "new"]]
    assert outcomes(site, "loan") == [["late", True, True, "signed", 7]]
    assert outcomes(site, "chat") == [["Grüße", "unread"]]
    assert stream(site, "chat") == [(0, ["Grüße", "recorded"]), (1, ["unread", "new"])]
    assert (outcomes(site, "transfer"), stream(site, "transfer")) == (["cancelled"], [(0, ["recorded", "new"])])

    assert outcomes(site, "post") == [[1, "recorded"], "failed", "queued", "queued"]
    site.json("jobs", "retry", *site.job_ids("kind = 'post' AND state = 'failed'"))
    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE kind = 'post'")
    assert outcomes(site, "post", "started_at") == [[1, "recorded"], [2, "new"], [3, "new"], [4, "new"]]
    for kind in ("post", "quote"):
        runs = site.sql(f"SELECT started_at, finished_at FROM rota.jobs WHERE kind = '{kind}' ORDER BY 1")
        assert all(first[1] <= second[0] for first, second in itertools.pairwise(runs)), (kind, runs)

    site.wait_until("""count(*) >= 2 FROM rota.jobs WHERE result = '["giro", "bank", "often", "new"]'""")
    schedules = site.sql("SELECT name, paused FROM rota.schedules ORDER BY name")
    assert schedules == [("often", False), ("yearly", True)]


@pytest.mark.ci
def test_a_workspace_gets_back_what_a_command_made(site):
    start_workspace_worker(site)
    site.json("jobs", "signal", *site.job_ids("kind = 'advert'"), "review")
    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE kind = 'advert'")
    assert outcomes(site, "advert") == [["recorded", "new", True]]
