"""The explanations of `rota jobs why`: each blocker, its description, and how to remove it."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

import pytest

from rota.interfaces.commands import ExecCapacity, KindShare, QueuedCall, QueuePosition
from rota.model.ids import JobId
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.job import JobRow, State
from rota.queue.monitor.blockers import Blocker
from rota.queue.monitor.explain import Explanation, explain, plain
from rota.queue.monitor.facts import AHEAD_MAX, Facts, FleetFacts, PauseFacts, RunningJob, WorkerFacts

NOW = datetime(2026, 12, 1, 12, 0, tzinfo=UTC)
ID = JobId(UUID("0197c0de-0000-7000-8000-000000000001"))


def at(seconds: float) -> datetime:
    return NOW + timedelta(seconds=seconds)


def job(**options: Any) -> JobRow:
    """Returns a due job that was queued 4 minutes ago, with these fields overridden."""
    defaults: dict[str, Any] = {
        "id": ID,
        "kind": "thumbnail",
        "tenant": None,
        "priority": 20,
        "state": State.QUEUED,
        "place": "worker",
        "tries": 0,
        "max_tries": None,
        "run_after": at(-240),
        "created_at": at(-240),
        "started_at": None,
        "finished_at": None,
        "heartbeat_at": None,
        "lease_until": None,
        "lease_epoch": 0,
        "leased_by": None,
        "dedupe_key": None,
        "dedupe_scope": None,
        "last_error": None,
        "progress": None,
        "cancel_asked_at": None,
        "now": NOW,
    }
    return JobRow(**{**defaults, **options})


def running(**options: Any) -> JobRow:
    defaults: dict[str, Any] = {
        "state": State.LEASED,
        "tries": 1,
        "max_tries": 3,
        "leased_by": "web-1:7:aa",
        "lease_epoch": 1,
        "started_at": at(-90),
        "heartbeat_at": at(-2),
        "lease_until": at(298),
    }
    return job(**{**defaults, **options})


FREE = WorkerFacts("web-1:7:aa", limit=4, running=1, oldest_s=10, progress_s=1, lease_left_s=299)
FULL = replace(FREE, running=4)


def explained(row: JobRow | None = None, **facts: Any) -> Explanation:
    defaults: dict[str, Any] = {"takers": [FREE], "roles": ["all"], "kinds": ["thumbnail"]}
    return explain(Facts(row or job(), **{**defaults, **facts}))


def blocker(row: JobRow | None = None, **facts: Any) -> Blocker:
    """Returns the job's only blocker."""
    (found,) = explained(row, **facts).gates
    return found


# Queued


def test_leases_beyond_a_workers_limit_are_not_shown_as_running() -> None:
    (full,) = explained(takers=[WorkerFacts("web-1", limit=10, running=47)]).gates
    assert full.details == ["web-1   10 of 10, and 37 prefetched or just ended"]


def test_a_kind_at_its_limit_lists_its_workers_and_estimates_the_start() -> None:
    takers = [
        WorkerFacts("web-1", limit=4, running=4, oldest_id=str(ID), oldest_s=180, progress_s=2, lease_left_s=298),
        WorkerFacts("web-2", limit=4, running=4, oldest_s=660, progress_s=540, lease_left_s=60),
    ]
    found = explained(takers=takers, ahead=37, ahead_higher=2, ahead_top=49, ended=555, ended_s=3600)
    assert found.headline == "queued for 4 min, priority 20"
    (full,) = found.gates
    assert full.words == "Task thumbnail is at its concurrency limit on every worker that runs it:"
    assert full.details == [
        "web-1   4 of 4   oldest 0197c0de-0000-7000-8000-000000000001 running for 3 min, last progress 2 s ago",
        "web-2   4 of 4   oldest running for 11 min, last progress 9 min ago   ← stalls in 60 s",
    ]
    assert full.opens == (
        f"Raise ROTA_LIMIT_THUMBNAIL, or add a worker for the task, or run: rota jobs move {ID} --priority 50"
    )
    assert found.line == (
        "Ahead of it: 37 jobs (2 of higher priority). At the last hour's throughput it starts in 3 to 5 min."
    )
    assert found.starts_in_s == pytest.approx((180, 300))


def test_a_job_that_is_about_to_start_has_no_blocker() -> None:
    found = explained()
    assert [(one.code, one.opens) for one in found.gates] == [("free", None)]
    assert found.line == "It is next in the queue." and found.starts_in_s is None


def test_with_free_slots_only_the_jobs_ahead_block_it() -> None:
    found = explained(ahead=1, ahead_top=20)
    assert [(one.code, one.opens) for one in found.gates] == [("line", f"rota jobs move {ID} --priority 21")]
    assert (
        found.line == "Ahead of it: 1 job. No job of its task ended in the last hour, so its start cannot be estimated."
    )
    assert (explained(ahead=AHEAD_MAX).line or "").startswith("Ahead of it: 100,000 or more jobs.")


def test_a_scheduled_job_shows_its_time_and_how_to_run_it_now() -> None:
    row = job(run_after=at(300))
    found = blocker(row)
    assert found.code == "not_due"
    assert found.words == "It is scheduled for 2026-12-01 12:05:00 UTC, in 5 min."
    assert found.opens == f"rota jobs retry {ID}"
    assert explained(row).line is None, "it has no position in the queue yet"


def test_a_retry_shows_the_last_error_and_the_remaining_tries() -> None:
    found = blocker(job(run_after=at(25), tries=1, max_tries=3, last_error="ValueError: no\nframe " + "x" * 400))
    assert found.code == "retry"
    assert found.words == "It will be retried at 2026-12-01 12:00:25 UTC, in 25 s; 2 tries are left."
    (reason,) = found.details
    assert reason.startswith("Last error: ValueError: no frame xxx") and reason.endswith("…") and len(reason) < 330


@pytest.mark.parametrize(
    ("pause", "words", "opens"),
    [
        (PauseFacts("kind", "thumbnail", "bad codec", "ann@ops", 600, 1800),
         "Task thumbnail was paused by ann@ops 10 min ago, for another 30 min: bad codec.",
         "rota resume thumbnail"),
        (PauseFacts("tenant", "acme", None, "ann", 5, None), "Tenant acme was paused by ann 5 s ago.",
         "rota resume --tenant acme"),
        (PauseFacts("all", "", "moving house", "bob", 5, None), "Everything was paused by bob 5 s ago: moving house.",
         "rota resume --all"),
    ],
)  # fmt: skip
def test_a_pause_shows_its_author_note_and_end(pause: PauseFacts, words: str, opens: str) -> None:
    found = blocker(pauses=[pause])
    assert (found.code, found.words, found.opens) == ("paused", words, opens)


def test_all_blockers_are_listed_and_a_start_is_estimated_only_if_all_clear_themselves() -> None:
    pause = PauseFacts("all", "", None, "bob", 5, None)
    found = explained(job(run_after=at(60)), pauses=[pause], takers=[FULL])
    assert [one.code for one in found.gates] == ["not_due", "paused", "server_limit"]
    assert explained(pauses=[pause], takers=[FULL], ahead=9, ended=9, ended_s=9).starts_in_s is None


def test_the_absence_of_any_worker_is_reported() -> None:
    assert blocker(takers=[], roles=[], kinds=[]).code == "no_server"


def test_a_kind_without_a_worker_gets_a_spelling_suggestion() -> None:
    found = blocker(job(kind="thumbnial"), takers=[], roles=["api", "builds", "api"])
    assert found.code == "no_taker"
    assert found.words == "No live worker runs task thumbnial. Did you mean thumbnail?"
    assert found.details == ("Live workers: 3, for the queues: api, builds",)
    assert "ROTA_LIMIT_THUMBNIAL=0 turns the task off" in (found.opens or "")
    assert blocker(job(kind="report"), takers=[], roles=["api"]).words == "No live worker runs task report."


def test_workers_that_are_shutting_down_have_no_free_slots() -> None:
    assert blocker(takers=[replace(FREE, draining=True)]).code == "draining"
    mixed = blocker(takers=[replace(FREE, draining=True), FULL])
    assert mixed.code == "server_limit" and mixed.details[0] == "web-1:7:aa   is shutting down"


def test_a_runner_job_is_reported_as_waiting_for_a_runner() -> None:
    assert blocker(job(place="CloudPool")).code == "place"


@pytest.mark.parametrize(
    ("fleet", "code", "words"),
    [
        (FleetFacts(limit=8, running=8), "fleet_limit",
         "Task thumbnail is at its limit across all workers: 8 of 8 running."),
        (FleetFacts(tenant_limit=2, tenant_running=2), "tenant_limit",
         "Tenant acme is at its limit in task thumbnail: 2 of 2 running."),
        (FleetFacts(rate_count=5, rate_s=60, started=5, rate_opens_in_s=12), "rate",
         "Task thumbnail is at its rate limit of 5 jobs per 60 s: 5 started in that time; the next may start in 12 s."),
        (FleetFacts(tenants_waiting=3), "turn",
         "Tenants take turns in task thumbnail: 3 others have due jobs, and each starts one before this tenant "
         "starts its second."),
    ],
)  # fmt: skip
def test_fleet_wide_limits_are_blockers(fleet: FleetFacts, code: str, words: str) -> None:
    found = explained(job(tenant="acme"), fleet=fleet, ahead=1, ended=10, ended_s=100)
    assert [(one.code, one.words) for one in found.gates] == [(code, words)]
    assert found.headline == "queued for 4 min, priority 20, tenant acme"
    assert found.starts_in_s == pytest.approx((7.5, 12.5))


def test_a_fleet_limit_names_its_setting() -> None:
    found = blocker(fleet=FleetFacts(limit=2, running=2))
    assert found.opens == "Raise ROTA_FLEET_LIMIT_THUMBNAIL, or the task's fleet_limit in the code."


def test_a_tenants_limit_names_the_jobs_that_use_it() -> None:
    jobs = [RunningJob(str(ID), "web-1:7:aa", 200, 3)]
    found = blocker(job(tenant="acme"), fleet=FleetFacts(tenant_limit=1, tenant_running=1, tenant_jobs=jobs))
    assert found.details == [
        "0197c0de-0000-7000-8000-000000000001 running for 3 min on web-1:7:aa, last progress 3 s ago"
    ]


def test_limits_that_are_not_reached_block_nothing() -> None:
    fleet = FleetFacts(
        limit=8, running=7, tenant_limit=2, tenant_running=1, rate_count=5, rate_s=60, started=4, tenants_waiting=0
    )
    assert blocker(job(tenant="acme"), fleet=fleet).code == "free"
    assert blocker(fleet=FleetFacts(tenant_limit=2, tenant_running=2)).code == "free", (
        "without a tenant none is limited"
    )


# Running


def test_a_running_job_shows_its_worker_progress_and_lease() -> None:
    found = explained(running(), holder_seen_s=3.0)
    assert found.headline == "running for 90 s, priority 20, tries 1 of 3"
    (entry,) = found.gates
    assert entry.words == "It is running on web-1:7:aa."
    assert entry.details == [
        "Last progress 2 s ago.",
        "The lease lasts until 12:04:58 UTC. Unless it is renewed, the job stops within 5 min, "
        "and it gets another try; 2 tries are left.",
    ]
    assert entry.opens == f"To stop it: rota jobs cancel {ID}"


def test_the_last_try_is_pointed_out() -> None:
    assert "and it fails, because this is its last try." in blocker(running(tries=3), holder_seen_s=1).details[1]


def test_a_worker_that_stopped_reporting_is_pointed_out() -> None:
    assert "That worker is not registered" in blocker(running()).details[-1]
    assert blocker(running(), holder_seen_s=90.0).details[-1].startswith("That worker was last seen 90 s ago")


def test_a_requested_cancellation_is_shown() -> None:
    details = blocker(running(cancel_asked_at=at(-4)), holder_seen_s=1).details
    assert "Cancellation was requested 4 s ago." in details


def test_an_expired_lease_that_was_not_recovered_suggests_starting_a_worker() -> None:
    found = blocker(running(lease_until=at(-30)))
    assert found.code == "overdue" and "expired 30 s ago" in found.words and "Start a worker" in (found.opens or "")


# Ended


def test_an_ended_job_shows_its_outcome_and_how_to_run_it_again() -> None:
    ended = {"started_at": at(-70), "finished_at": at(-60), "leased_by": "web-1:7:aa", "tries": 3, "max_tries": 3}
    failed = blocker(job(state=State.FAILED, last_error="ValueError: no", **ended))
    assert (
        failed.words
        == "It failed on its last try and will not be retried automatically. It ran for 10 s on web-1:7:aa."
    )
    assert (failed.details, failed.opens) == (("Reason: ValueError: no",), f"rota jobs retry {ID}")
    early = blocker(job(state=State.FAILED, **{**ended, "tries": 1}))
    assert early.words.startswith("It failed on try 1 and")
    done = blocker(job(state=State.DONE, **ended))
    assert done.words == "It is done. It ran for 10 s on web-1:7:aa."
    cancelled = explained(job(state=State.CANCELLED, finished_at=at(-5), last_error="Cancelled by an operator"))
    assert cancelled.headline == "cancelled 5 s ago, priority 20"
    assert cancelled.gates[0].words == "It was cancelled."


def test_an_explanation_converts_to_json() -> None:
    as_json = plain(explained(takers=[FULL], ahead=1, ended=10, ended_s=10))
    assert as_json["starts_in_s"] == pytest.approx((0.75, 1.25))
    assert isinstance(as_json["gates"], list) and as_json["gates"][0]["code"] == "server_limit"


# Resources that several kinds share


SHARE = KindShare(("cut",), ("cut", "mix"), 3)
NEEDS = ExecCapacity(1, {"thumbnail": SHARE, "film": KindShare(("mix",), ("cut", "mix"), 3)})


def exec_worker(capacity: ExecCapacity = NEEDS, holder: str = "web-1:7:aa", **held: int) -> WorkerFacts:
    return replace(FREE, holder=holder, limit=10_000, facts=ServerFacts(exec=capacity), held=held)


def test_no_worker_is_connected_to_an_exec_server() -> None:
    found = blocker(takers=[exec_worker(replace(NEEDS, connected=0))])
    assert found.code == "no_exec_server"
    assert found.words == "Task thumbnail needs exec servers, and none of its workers is connected to one."
    assert found.details == ["web-1:7:aa   not connected"]
    assert found.opens is not None and "exec_addresses" in found.opens
    # Nothing blocks the job on one of the workers.
    assert blocker(takers=[exec_worker(replace(NEEDS, connected=0)), exec_worker(holder="web-2:1:bb")]).code == "free"
    assert blocker(takers=[exec_worker(replace(NEEDS, connected=0)), FREE]).code == "free", (
        "that one needs no exec server"
    )


def test_no_exec_server_offers_what_the_kind_needs() -> None:
    found = blocker(takers=[exec_worker(replace(NEEDS, kinds={"thumbnail": replace(SHARE, share=0)}))])
    assert (found.code, "offers the services that task thumbnail needs: cut." in found.words) == ("no_service", True)


def test_every_worker_has_claimed_its_share() -> None:
    full = [exec_worker(thumbnail=2, film=1, page=7), exec_worker(holder="web-2:1:bb", thumbnail=3)]
    found = blocker(takers=full, ahead_top=30)
    assert found.code == "exec_share"
    assert found.details == ["web-1:7:aa   3 of 3", "web-2:1:bb   3 of 3"], "kinds that draw from the same slots share"
    assert found.opens is not None and found.opens.endswith("--priority 31")
    assert blocker(takers=[exec_worker(thumbnail=2, page=7), full[1]]).code == "free"
    line = explained(takers=full, ahead=4, ended=10, ended_s=100.0, place=QueuePosition(9, 0, None, None, 4)).line
    assert line is not None and line.endswith(
        "In the queue for exec server slots: 9 calls are ahead of it (4 from jobs that no worker has "
        "claimed yet); the wait cannot be estimated yet."
    )
    estimated = explained(takers=full, place=QueuePosition(0, 0, 5.0, 30.0))
    assert estimated.line is not None and estimated.line.endswith("it is next; its turn comes in 5 to 30 s.")
    assert estimated.starts_in_s == (5.0, 30.0)
    assert explained(
        takers=full, ahead=4, ended=10, ended_s=100.0, place=QueuePosition(9, 0, 1.0, 2.0)
    ).starts_in_s == (30, 50)


def test_busy_cpu_slots_are_listed_with_their_jobs() -> None:
    facts = ServerFacts(cpus=4, cpus_kept=1, cpu_kinds={"thumbnail": 50, "hash": None})
    oldest = RunningJob("0197c0de-0000-7000-8000-000000000009", "web-1:7:aa", 90.0, 2.0, "hash")
    worker = replace(FREE, running=1, facts=facts, held={"thumbnail": 1, "hash": 2, "page": 5}, cpu_jobs=[oldest])
    found = blocker(takers=[worker])
    assert found.code == "cpus"
    assert found.details == [
        "web-1:7:aa   3 of 4 in use, 1 reserved for urgent jobs",
        "  0197c0de-0000-7000-8000-000000000009 of task hash running for 90 s, last progress 2 s ago",
    ]
    assert blocker(job(priority=50), takers=[worker]).code == "free", "an urgent job may use the reserved slots"
    all_taken = replace(worker, held={"hash": 4})
    assert blocker(job(priority=50), takers=[all_taken]).details[0] == "web-1:7:aa   4 of 4 in use"
    assert blocker(takers=[worker, replace(FREE, holder="web-2:1:bb")]).code == "free"


def test_a_running_job_lists_its_exec_calls() -> None:
    calls = [
        QueuedCall("j", "cut", 20, 12.0, QueuePosition(7, 2, 120.0, 240.0, 3)),
        QueuedCall("j", "mix", 20, 3.0, QueuePosition(0, 1)),
        QueuedCall("j", "ocr", 20, 3.0),
        QueuedCall("j", "say", 20, 60.0, runs=True),
    ]
    details = blocker(running(), holder_seen_s=3.0, calls=calls).details
    assert details[-4:] == [
        "It has waited 12 s for a slot for cut: 7 calls are ahead of it (3 from jobs that no worker has "
        "claimed yet); its turn comes in 2 to 4 min.",
        "It has waited 3 s for a slot for mix: it is next; the wait cannot be estimated yet.",
        "It has waited 3 s for a slot for ocr.",
        "Its command say is running; it was requested 60 s ago.",
    ]
