"""Flat fields from flags, forms and the admin API become the options of an enqueue."""

from types import SimpleNamespace

import pytest

from rota.errors import EnqueueError
from rota.queue.arguments.option_fields import JOB_FIELDS, SCHEDULE_FIELDS, as_options, given_fields
from rota.queue.conditions import KeyLimit
from rota.queue.job import debounce_key, forever_key, merge_key, open_key, queued_key, replace_key, throttle_key
from rota.queue.limits import Rate
from tests.unit.queue.stored_job import NOW, A


def test_a_field_is_given_unless_it_is_none():
    source = SimpleNamespace(priority=0, tenant="", queue=None, other=1)
    assert given_fields(source) == {"priority": 0, "tenant": ""}


@pytest.mark.parametrize(
    ("fields", "options"),
    [
        ({"priority": 0, "parent_id": A}, {"priority": 0, "parent": A}),
        ({"expires_s": 5}, {"expires": 5}),
        ({"expires_at": NOW}, {"expires": NOW}),
        ({"delay_s": 5}, {"delay_s": 5}),
        ({"delay_s": 0, "run_after": NOW}, {"delay_s": None, "run_after": NOW}),
        ({"dedupe_key": "k", "dedupe_scope": "replace_running"}, {"dedupe": replace_key("k", cancel_running=True)}),
        ({"after": "a, b,c d"}, {"after": ["a", "b", "c", "d"]}),
        ({"after": ("a", "b")}, {"after": ("a", "b")}),
        ({"limit_key": "k", "key_concurrency": 2}, {"key_limit": KeyLimit("k", concurrency=2)}),
        ({"limit_key": "k", "key_rate_count": 3, "key_rate_s": 60}, {"key_limit": KeyLimit("k", rate=Rate(3, 60))}),
    ],
)
def test_fields_become_options(fields, options):
    assert as_options(fields) == options


@pytest.mark.parametrize(
    ("fields", "key"),
    [
        ({}, open_key("k")),
        ({"dedupe_scope": "queued"}, queued_key("k")),
        ({"dedupe_scope": "forever"}, forever_key("k")),
        ({"dedupe_scope": "replace"}, replace_key("k")),
        ({"dedupe_scope": "merge"}, merge_key("k")),
        ({"dedupe_scope": "throttle", "dedupe_window_s": 9}, throttle_key("k", window_s=9)),
        ({"dedupe_scope": "debounce", "delay_s": 0}, debounce_key("k", wait_s=0)),
        ({"dedupe_scope": "debounce", "delay_s": 2, "dedupe_window_s": 9}, debounce_key("k", wait_s=2, at_most_s=9)),
    ],
)
def test_each_scope_gives_the_key_of_its_function(fields, key):
    assert as_options({"dedupe_key": "k", **fields}) == {"dedupe": key}


def test_only_a_debounce_key_takes_the_delay():
    fields = {"dedupe_key": "k", "dedupe_scope": "replace", "delay_s": 2}
    assert as_options(fields) == {"dedupe": replace_key("k"), "delay_s": 2}


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"expires_s": 5, "expires_at": NOW}, "not both"),
        ({"dedupe_scope": "queued"}, "needs a uniqueness key"),
        ({"dedupe_key": "k", "dedupe_window_s": 5}, "scope open has no window"),
        ({"dedupe_key": "k", "dedupe_scope": "debounce"}, "needs a delay"),
        ({"limit_key": "k", "key_rate_count": 3}, "needs both"),
        ({"limit_key": "k", "key_concurrency": 1, "key_rate_s": 3}, "needs both"),
        ({"limit_key": "k"}, "together with"),
        ({"key_concurrency": 2}, "together with"),
    ],
)
def test_fields_that_conflict_or_lack_their_partner_are_refused(fields, message):
    with pytest.raises(EnqueueError, match=message):
        as_options(fields)


def test_a_schedule_has_no_field_that_fits_only_one_run():
    times, relatives = {"run_after", "delay_s", "expires_at"}, {"parent_id", "after", "if_failed"}
    key = {"dedupe_key", "dedupe_scope", "dedupe_window_s"}
    assert JOB_FIELDS.keys() - SCHEDULE_FIELDS.keys() == times | relatives | key
