"""A limit that holds a backlog for long is a finding, and a short wait at a limit is not."""

from dataclasses import replace

import pytest

from rota.queue.fleet.overrides import LimitOverride
from rota.queue.limits import NO_LIMITS, Limits, Rate
from rota.queue.monitor.limit_health import NAMED_MAX, Backlog, examine_limits, limits_in_effect
from tests.unit.queue.monitor.test_fleet_health import NOW, ONE

AT_RATE = Backlog(823, 5, "sync", rate=Rate(10, 60), started=10)
AT_FLEET = Backlog(823, 5, "sync", concurrency=2, running=2, run_s=30)


@pytest.mark.parametrize(
    ("backlog", "words"),
    [
        (AT_RATE, "the task sync has 823 due jobs, held by its rate of 10 per 60 s; the oldest has waited 5 s, and"),
        (replace(AT_RATE, started=9), "the last starts in 82 min or more"),
        (replace(AT_RATE, due=1, oldest_s=300), "1 due job, held by its rate of 10 per 60 s; the oldest has waited 5"),
        (replace(AT_RATE, concurrency=2, running=2, run_s=30), "10 per 60 s and its fleet limit of 2 at once"),
        (replace(AT_FLEET, running=1), "held by its fleet limit of 2 at once"),
        (replace(AT_FLEET, run_s=0, oldest_s=300), "held by its fleet limit of 2 at once"),
        (replace(AT_FLEET, tenant="acme"), "jobs of the tenant acme, held by its tenant limit of 2 at once"),
        (replace(AT_FLEET, key="crm", exact=False), "the key crm has at least 823 due jobs, held by its limit of 2"),
        (replace(AT_RATE, key="crm", started=None), "held by its rate"),
    ],
)
def test_a_long_wait_names_its_limit(backlog, words):
    (check,) = examine_limits([backlog])
    assert check.level == "warning" and words in check.words
    assert check.advice.remedies


@pytest.mark.parametrize(
    "backlog",
    [
        replace(AT_RATE, due=50),
        replace(AT_RATE, due=10, oldest_s=299),
        replace(AT_RATE, started=3),
        replace(AT_RATE, due=10, oldest_s=3600, started=None),
        replace(AT_FLEET, run_s=0.1),
        replace(AT_FLEET, concurrency=100, running=4, oldest_s=3600, run_s=600),
        replace(AT_FLEET, concurrency=1, running=0, oldest_s=3600, run_s=0),
    ],
)
def test_a_short_wait_or_an_unused_limit_is_no_finding(backlog):
    assert examine_limits([backlog]) == []


def test_the_largest_backlogs_are_named():
    checks = examine_limits([replace(AT_RATE, due=100 + number) for number in range(NAMED_MAX + 2)])
    assert len(checks) == NAMED_MAX + 1
    assert "106 due jobs" in checks[0].words and "2 more" in checks[-1].words


def test_an_override_replaces_a_limit_of_the_code():
    worker = replace(ONE, limits={"film": {"fleet": 8, "tenant": 2, "rate_count": 5, "rate_s": 1.0}})
    override = LimitOverride("film", None, 1, None, None, "ann", NOW, [])
    assert limits_in_effect("film", [worker], []) == Limits(fleet=8, tenant=2, rate=Rate(5))
    assert limits_in_effect("film", [worker], [override]) == Limits(fleet=1, tenant=2, rate=Rate(5))
    assert limits_in_effect("film", [replace(worker, live=False)], [override]) == NO_LIMITS
