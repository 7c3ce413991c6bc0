"""The findings at the top of the Overview."""

from uuid import UUID

import pytest

from rota.console.models.attention import Finding, Link, findings, recent_failures
from rota.queue.fleet.servers import OrphanKind
from rota.queue.monitor.health import Check, Level
from rota.queue.monitor.overview import Failure
from rota.queue.monitor.webhook_health import TroubledTarget, TroubledTargets
from tests.unit.console.models.rows import NOW, ago, kind_row


def failure(kind, age_s=0, error="boom"):
    return Failure(UUID(int=1), kind, None, 1, ago(age_s), error)


def found(*kinds, failed=(), limit=100, orphans=(), targets=(), total=0, checks=()):
    return findings(
        kinds, recent_failures(failed, limit=limit, now=NOW), orphans, TroubledTargets(targets, total), checks
    )


def words(*kinds, **facts):
    return [one.words for one in found(*kinds, **facts)]


def test_failures_count_for_five_minutes_and_the_latest_gives_the_error():
    latest = [failure("mail", 1, "new"), failure("mail", 300, "old"), failure("scan", 301)]
    recent = recent_failures(latest, limit=3, now=NOW)
    assert (recent.jobs, recent.latest, recent.partial) == ({"mail": 2}, {"mail": latest[0]}, False)


def test_a_count_that_reached_the_limit_is_a_lower_bound():
    assert words(failed=[failure("mail")] * 2, limit=2) == ["mail has at least 2 failed jobs in the last 5 min"]


def test_a_task_is_failing_or_only_retrying():
    failing, retrying = found(
        kind_row("scan", retrying=1),
        kind_row("mail", retrying=1200),
        kind_row("ok", done=5, failed=9),
        failed=[failure("mail")],
    )
    assert (failing.label, failing.error) == ("failing", "boom")
    assert failing.words == "mail has 1 failed job in the last 5 min and 1,200 jobs retrying"
    assert [link.path for link in failing.links] == [
        "/jobs?kind=mail&state=failed",
        "/jobs?kind=mail&state=retrying",
        "/errors?kind=mail",
    ]
    assert (retrying.label, retrying.words, retrying.error) == ("retrying", "scan has 1 job retrying", None)
    assert [link.label for link in retrying.links] == ["Retrying jobs", "Errors"]


@pytest.mark.parametrize(("failed", "label"), [("a", "retrying"), ("d", "failing")])
def test_the_line_for_further_tasks_is_labelled_by_those_tasks(failed, label):
    kinds = [kind_row(kind, retrying=count) for kind, count in {"a": 9, "b": 9, "c": 9, "d": 1}.items()]
    *_, more = found(*kinds, failed=[failure(failed)])
    assert (more.label, more.words) == (label, "and 1 more task")


def test_the_three_tasks_that_have_waited_longest_for_a_worker_are_named():
    kinds = [kind_row(f"t{age_s}", no_worker=True, waiting=2, oldest_waiting_s=age_s) for age_s in (10, 20, 30, 40, 50)]
    named = [
        f"t{age_s} has 2 due jobs, and no live worker runs it; the oldest has waited {age_s} s"
        for age_s in (50, 40, 30)
    ]
    assert words(*kinds) == [*named, "and 2 more tasks"]
    assert words(*kinds[2:]) == named


def test_jobs_that_name_a_queue_are_left_to_the_check_of_the_queues():
    row, in_queue = kind_row("mail", no_worker=True, waiting=1), OrphanKind("mail", NOW, False, queues=("eu",))
    assert found(row, orphans=[in_queue]) == []
    (finding,) = found(row, orphans=[in_queue, OrphanKind("mail", NOW, False)])
    assert finding.links == [Link("Due jobs", "/jobs?kind=mail&state=queued&due=true")]


def test_a_schedule_without_a_worker_is_a_warning_until_its_job_is_due():
    orphans = [OrphanKind("sweep", NOW, is_pass=True)]
    assert [(one.level, one.words) for one in found(orphans=orphans)] == [
        (Level.WARNING, "no live worker runs the schedule sweep")
    ]
    assert [one.level for one in found(kind_row("sweep", no_worker=True, waiting=1), orphans=orphans)] == [
        Level.PROBLEM
    ]


def test_problems_precede_warnings_and_other_checks_are_left_out():
    checks = [
        Check("disk", Level.WARNING, "nearly full"),
        Check("leases", Level.NOTE, "a note"),
        Check("keys", Level.OK, "fine"),
        Check("kinds", Level.PROBLEM, "shown by task"),
        Check("webhooks", Level.WARNING, "shown by target"),
        Check("servers", Level.PROBLEM, "none is live", "Start one."),
    ]
    assert found(checks=checks) == [
        Finding(
            Level.PROBLEM, "workers", "none is live", [Link("Workers", "/?all_workers=true#workers")], "Start one."
        ),
        Finding(Level.WARNING, "disk", "nearly full", []),
    ]


def test_troubled_targets_link_to_their_pages_and_the_rest_are_counted():
    target = TroubledTarget(UUID(int=7), None, "example.com", "", False, None, 0, None, 0, 0)
    first, _, _, more = found(targets=[target] * 3, total=5)
    assert (first.words, first.links) == (target.words, [Link("Target", f"/webhooks/targets/{target.id}")])
    assert more.words == "and 2 more targets"
