"""The jobs that failed on release 0.7.0 have the same plans after an upgrade, and their retries keep to them."""

from datetime import UTC, datetime

import pytest

from tests.compat.deployment import restore
from tests.compat.inn_scenario import KINDS, POSTPONED, start_exec_server, start_worker


@pytest.fixture
def site(tmp_path, dsn):
    with restore("0.7.0", tmp_path / "inn", dsn) as deployment:
        deployment.json("migrate", "up")
        yield deployment


def in_2200(hour):
    return datetime(2200, 1, 1, hour, tzinfo=UTC)


def test_the_plans_name_the_undo_the_signal_the_dependent_and_the_newer_job(site):
    stay, welcome, repay = (site.job_ids(f"kind = '{kind}'")[0] for kind in ("stay", "welcome", "repay"))
    old_price, new_price = (site.job_ids(f"kind = 'set_price' AND state = '{each}'")[0] for each in ("failed", "done"))

    report = site.json("jobs", "retry", "--failed", "--queue", "inn", "--dry-run")
    assert report["failed"] == {"inspect_rooms": 1, "set_price": 1, "stay": 1, "wash": 1}
    assert report["dependents"] == [welcome]
    assert {plan["id"]: (plan["outcome"], plan["repeats"], plan["notes"]) for plan in report["plans"]} == {
        stay: (
            "needs_choice",
            ["table"],
            [
                "After step 'table' failed, the task ran step 'vacate'.",
                f"Its failure has enqueued job {repay}, which may undo its work.",
                "A restart would discard signal 'paid', which the job must then receive again.",
            ],
        ),
        old_price: (
            "needs_choice",
            [],
            [
                f"Job {new_price} is a newer version with the same key. "
                "This job may overwrite its work with older data.",
                f"To run it anyway, retry it by its ID: `rota jobs retry {old_price}`.",
            ],
        ),
    }


@pytest.mark.ci
def test_retries_keep_the_signal_the_times_of_a_dependent_and_the_progress_of_an_earlier_run(site):
    assert site.call("inn.py", "retry_stay") == "needs_choice\n2"
    (inspection,) = site.json("jobs", "retry", *site.job_ids("kind = 'inspect_rooms'"), "--from-step", "rooms")
    assert inspection["notes"] == ["Its progress is cleared."]
    site.json("jobs", "retry", *site.job_ids("kind IN ('set_price', 'wash') AND state = 'failed'"))

    assert site.sql("SELECT refused_at = failed_at FROM rota.failing_machines WHERE service = 'wash'") == [(True,)]
    start_exec_server(site, "cat")
    start_worker(site)
    site.wait_until(f"count(*) = 0 FROM rota.open_jobs WHERE {KINDS} AND kind NOT IN ('welcome', 'wake')")
    ended = f"SELECT kind, state, result FROM rota.ended_jobs WHERE {KINDS} AND kind <> 'wake' ORDER BY kind, payload"
    assert site.sql(ended) == [
        ("host_party", "done", None),
        ("inspect_rooms", "done", ["recorded", [4, 5, 6]]),
        ("repay", "done", [12000, "recorded"]),
        ("set_price", "done", [9000, "new"]),
        ("set_price", "done", [9500, "recorded"]),
        ("stay", "done", ["Zoë", 12000, "new", "new"]),
        ("wash", "done", "linen"),
    ]
    site.wait_until(f"run_after = '{in_2200(0)}' FROM rota.open_jobs WHERE kind = 'welcome'")
    assert site.sql("SELECT expires_at FROM rota.open_jobs WHERE kind = 'welcome'") == [(in_2200(1),)]


@pytest.mark.ci
def test_a_transaction_replaces_a_stored_job_and_a_cancellation_reaches_a_stored_child(site):
    assert site.call("inn.py", "postpone_call") == POSTPONED
    assert site.call("inn.py", "cancel_party") == "1"
    assert site.sql("SELECT payload, state, run_after FROM rota.jobs WHERE kind = 'wake' ORDER BY 1, 3") == [
        ({"room": 7}, "cancelled", in_2200(0)),
        ({"room": 7}, "cancelled", in_2200(1)),
        ({"room": 7}, "queued", in_2200(2)),
        ({"room": 8}, "cancelled", in_2200(0)),
    ]
