"""The texts and the command for the limit of a key."""

import pytest

from rota.queue.conditions import KeyLimit
from rota.queue.limits import Rate
from rota.queue.monitor.keys import KeyBacklog, describe_change, limit_command


@pytest.mark.parametrize(("key_type", "concurrency", "rule"), [("order", None, "in order"), ("limit", 3, "3 at once")])
def test_a_key_without_limits_runs_its_jobs_in_order(key_type, concurrency, rule):
    assert KeyBacklog(key_type, "k", 1, True, None, None, concurrency, None, None, []).rule == rule


@pytest.mark.parametrize(
    ("limits", "changed", "words"),
    [
        ({"concurrency": 3}, 0, "All jobs of the key k already had the limit of 3 at once."),
        ({"concurrency": 3}, 1, "1 job of the key k got the limit of 3 at once."),
        ({"rate": Rate(10, per_s=60)}, 1200, "1,200 jobs of the key k got the limit of 10 starts in 60 s."),
    ],
)
def test_a_change_reports_how_many_jobs_got_the_limit(limits, changed, words):
    expected = f"{words} Jobs that are enqueued later bring their own limit."
    assert describe_change(KeyLimit("k", **limits), changed) == expected


@pytest.mark.parametrize(
    ("key", "command"),
    [
        ("shop-7", "rota keys limit shop-7 --concurrency 2"),
        ("my shop", "rota keys limit 'my shop' --concurrency 2"),
        ("-100123", "rota keys limit --concurrency 2 -- -100123"),
    ],
)
def test_the_command_can_be_pasted_whatever_the_key(key, command):
    assert limit_command(key, "--concurrency 2") == command
