"""Whose failures an error group counts, and how it counts their messages."""

import pytest

from rota.queue.job import State
from rota.queue.monitor.error_groups import MESSAGES_MAX, MessageCount, count_messages, counted_tenants
from rota.queue.monitor.overview import EVERYTHING, Viewer

ACME = Viewer.of_tenant("acme")


@pytest.mark.parametrize(
    ("viewer", "tenant", "counted"),
    [
        (EVERYTHING, None, None),
        (EVERYTHING, "acme", ["acme"]),
        (EVERYTHING, "", [""]),
        (ACME, None, ["acme", ""]),
        (ACME, "acme", ["acme"]),
        (ACME, "globex", []),
    ],
)
def test_a_filter_narrows_what_a_viewer_sees_and_never_widens_it(viewer, tenant, counted):
    assert counted_tenants(viewer, tenant) == counted


def test_the_most_frequent_message_comes_first_and_the_reason_for_a_cancellation_is_none():
    jobs = [("402", State.FAILED), ("503", State.FAILED), ("503", State.QUEUED), ("Not needed", State.CANCELLED)]
    assert count_messages(jobs, complete=True).counts == [MessageCount("503", 2, 1), MessageCount("402", 1, 1)]


def test_messages_beyond_the_limit_are_only_counted():
    messages = count_messages([(f"order {n}", State.FAILED) for n in range(MESSAGES_MAX + 3)], complete=True)
    assert (len(messages.counts), messages.others) == (MESSAGES_MAX, 3)
