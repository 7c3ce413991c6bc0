"""Which queues a claim lists, after lookups and earlier claims."""

from datetime import UTC, datetime

from rota.queue.claims.claim_cursor import QueueHead
from rota.queue.job import ClaimRequest, SharedClaim
from rota.queue.limits import Limits
from rota.worker.claiming.queue_turns import SPARE_TURNS, QueueTurns

DEFAULT_QUEUES = {"a": "default", "b": "default"}
REQUEST = ClaimRequest("a", 2, 30.0, 3)


def day(number):
    return datetime(2020, 1, number, tzinfo=UTC)


def heads(queues, *, kind="a", priority=0, run_after=None, has_more=False):
    return [QueueHead(kind, priority, queue, run_after or day(1), has_more and queue == queues[-1]) for queue in queues]


def after_lookups(*lookups):
    turns = QueueTurns(DEFAULT_QUEUES, None)
    for rows in lookups:
        turns.looked_up(rows, sent_at=0.0, took_s=0.0)
    return turns


def cursors(turns, request=REQUEST):
    return turns.cursors([request], places=None, in_order=False, now=0.0)


def listed(turns, request=REQUEST):
    return [turn.queue for cursor in cursors(turns, request).values() for turn in cursor.turns]


def test_a_worker_with_one_queue_makes_no_lookup():
    assert not QueueTurns(DEFAULT_QUEUES, ["mail", "webhooks"]).needs_lookup([REQUEST], now=0.0)


def test_a_kind_in_one_queue_gets_a_plain_claim():
    assert cursors(after_lookups(heads("m"))) == {}


def test_a_claim_lists_only_as_many_queues_as_it_can_use():
    assert len(listed(after_lookups(heads("mnopqrstuv")))) == REQUEST.free + SPARE_TURNS


def test_the_next_lookup_continues_where_the_first_kind_has_stopped():
    turns = after_lookups(heads("mn", has_more=True) + heads("mnz", kind="b", has_more=True))
    assert turns.lookup_after == "n"
    assert listed(turns, ClaimRequest("b", 2, 30.0, 3)) == ["m", "n"]
    turns.looked_up(heads("o"), sent_at=1.0, took_s=0.0)
    assert (turns.lookup_after, listed(turns)) == ("", ["m", "n", "o"])


def test_the_remaining_slots_skip_no_job_of_a_queue_that_is_not_looked_up_yet():
    first = heads("mn", run_after=day(3), has_more=True)
    assert cursors(after_lookups(first))["a"].run_after < day(1)
    assert cursors(after_lookups(first, heads("o", run_after=day(2))))["a"].run_after == day(2)


def test_queues_are_forgotten_when_the_priority_changes_or_the_kind_has_none():
    assert listed(after_lookups(heads("mn"), heads("op", priority=1))) == ["o", "p"]
    assert listed(after_lookups(heads("mn"), [])) == []


def test_an_empty_claim_is_repeated_without_cursors():
    turns = after_lookups(heads("mn"))
    assert turns.claimed([REQUEST], cursors(turns), SharedClaim([], {"a": 2}, {"a": 0})) == ["a"]
    assert cursors(turns) == {}


def test_a_full_fleet_limit_costs_no_queue_its_turn():
    turns, request = after_lookups(heads("mn")), ClaimRequest("a", 2, 30.0, 3, limits=Limits(fleet=1))
    assert turns.claimed([request], cursors(turns, request), SharedClaim([], {"a": 2}, {"a": 0})) == []
    assert listed(turns, request) == ["m", "n"]
