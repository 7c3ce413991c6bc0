"""Which queues a claim lists, after lookups and earlier claims."""

from datetime import UTC, datetime

import pytest

from rota.queue.claims.claim_cursor import FULL_SCAN_COST_FACTOR, ClaimCursor, QueueCursor, QueueHead
from rota.queue.job import ClaimRequest, SharedClaim
from rota.queue.limits import Limits
from rota.worker.claiming.queue_turns import (
    LOOKUP_QUEUES,
    LOOKUP_S,
    SPARE_TURNS,
    TURNS_PER_LOOKUP,
    UNUSED_LOOKUP_S,
    QueueTurns,
    in_claim_order,
)
from tests.unit.worker.claiming.held_jobs import job
from tests.unit.worker.claiming.parts import request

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


# Lookups


def needs_lookup(turns, now, kinds="a"):
    return turns.needs_lookup([request(kind, 1) for kind in kinds], now=now)


def claim(turns, jobs, *, asked=REQUEST, priority=0):
    """Records a claim of `a` that had a place for each of these jobs."""
    reply = SharedClaim(jobs, {"a": len(jobs)}, {"a": priority})
    return turns.claimed([asked], cursors(turns, asked), reply)


@pytest.mark.parametrize(
    ("queues", "rows", "took_s", "pause_s"),
    [
        (None, [], 0, UNUSED_LOOKUP_S),
        (None, heads("m"), 0, LOOKUP_S),
        (["m", "n"], [], 0, LOOKUP_S),
        (["m", "n"], [], 0.25, FULL_SCAN_COST_FACTOR * 0.25),
    ],
)
def test_lookups_are_rare_while_they_are_slow_or_no_job_names_a_queue(queues, rows, took_s, pause_s):
    turns = QueueTurns(DEFAULT_QUEUES, queues)
    assert needs_lookup(turns, 0)
    turns.looked_up(rows, sent_at=8, took_s=took_s)
    assert [needs_lookup(turns, now) for now in (8 + pause_s - 0.001, 8 + pause_s)] == [False, True]
    assert not needs_lookup(turns, 99, kinds="x")


@pytest.mark.parametrize("ordered", [False, True])
def test_only_a_kind_with_a_backlog_needs_lookups_unless_the_queues_are_ordered(ordered):
    turns = QueueTurns(DEFAULT_QUEUES, ["m", "n"], ordered=ordered)
    assert turns.claimed([REQUEST], {}, SharedClaim([], {}, {})) == []
    assert (needs_lookup(turns, 0), needs_lookup(turns, 0, "ab")) == (ordered, True)
    turns.refilled([job("a", queue="m")], is_full=False)
    assert needs_lookup(turns, 0) is ordered
    turns.refilled([job("a", queue="m")], is_full=True)
    assert needs_lookup(turns, 0)


@pytest.mark.parametrize(
    ("got", "shares", "has_backlog"),
    [(2, {"a": 2}, True), (1, {"a": 2}, False), (0, {}, False), (1, {}, True), (0, {"b": 2}, True)],
)
def test_a_backlog_ends_with_a_claim_that_leaves_a_place_of_the_kind_empty(got, shares, has_backlog):
    turns = after_lookups()
    if got:
        turns.claimed([REQUEST], {}, SharedClaim([], {}, {}))
    assert turns.claimed([REQUEST], {}, SharedClaim([job("a") for _ in range(got)], shares, {"a": 0})) == []
    assert needs_lookup(turns, 0) is has_backlog


def test_a_kind_that_won_no_place_gets_no_backlog():
    turns = after_lookups()
    for shares in ({}, {"b": 2}):
        turns.claimed([REQUEST], {}, SharedClaim([], shares, {}))
    assert not needs_lookup(turns, 0)


@pytest.mark.parametrize("has_more", [True, False])
def test_unfinished_lookups_stay_ahead_of_the_turns(has_more):
    names = [f"q{number:02}" for number in range(TURNS_PER_LOOKUP + 2)]
    turns = after_lookups(heads(names, has_more=has_more))
    for name in names[:TURNS_PER_LOOKUP]:
        assert not needs_lookup(turns, 0)
        claim(turns, [job("a", queue=name)])
    assert needs_lookup(turns, 0) is has_more
    turns.looked_up(heads("z", has_more=True), sent_at=0, took_s=0)
    assert not needs_lookup(turns, 0)


def test_a_cursor_has_the_start_of_each_queue_and_of_the_whole_kind():
    rows = [QueueHead("a", 5, "default", day(3), False), QueueHead("a", 5, "m", day(2), False)]
    turns = after_lookups([*rows, QueueHead("a", 5, "n", day(4), False), QueueHead("a", 5, "none_due", None, False)])
    expected = (
        QueueCursor("default", True, day(3)),
        QueueCursor("m", False, day(2), number=1),
        QueueCursor("n", False, day(4), number=2),
    )
    assert cursors(turns) == {"a": ClaimCursor("a", 5, day(2), turns=expected)}
    turns.looked_up(heads("mn", priority=5, run_after=day(9)), sent_at=1, took_s=0)
    assert cursors(turns)["a"].run_after == day(9)


def test_the_default_queue_is_known_from_the_first_lookup_whatever_its_name():
    turns = after_lookups(heads("ab", has_more=True) + heads(["default"]))
    assert (turns.lookup_after, listed(turns)) == ("b", ["a", "b", "default"])


def test_a_kind_that_appears_in_the_middle_of_the_lookups_may_have_older_jobs():
    turns = after_lookups(heads("mn", kind="b", has_more=True), heads("op", run_after=day(3)))
    assert cursors(turns)["a"].run_after < day(1)
    assert listed(turns, request("b", 1)) == ["m", "n"]


def test_jobs_that_return_to_the_queue_drop_the_cursors_of_their_kind():
    turns = after_lookups(heads("mn") + heads("mn", kind="b"))
    turns.returned("ax")
    assert (turns.is_mixed([REQUEST]), turns.is_mixed([REQUEST, request("b", 1)])) == (False, True)


# Turns


@pytest.mark.parametrize(
    ("asked", "places", "usable"),
    [(request("a", 9), 2, 2), (request("a", 2, prefetch=4), 9, 6), (request("a", 999), None, LOOKUP_QUEUES)],
)
def test_the_listed_queues_cover_the_places_and_the_jobs_to_prefetch(asked, places, usable):
    turns = after_lookups(heads([f"q{number}" for number in range(2 * LOOKUP_QUEUES)]))
    for in_order in (False, True):
        cursor = turns.cursors([asked], places=places, in_order=in_order, now=0)["a"]
        assert len(cursor.turns) == usable + SPARE_TURNS


def test_the_queue_that_was_served_comes_last_and_continues_after_its_last_job():
    turns, jobs = after_lookups(heads("mno")), [job("a", queue="m", run_after_unix=at) for at in (1.0, 2.0, 3.0)]
    assert claim(turns, jobs) == []
    assert listed(turns) == ["n", "o", "m"]
    assert cursors(turns)["a"].turns[-1] == QueueCursor("m", False, jobs[-1].run_after, jobs[-1].id, number=2)
    turns.looked_up(heads("mno", run_after=day(5)), sent_at=1, took_s=0)
    assert cursors(turns)["a"].turns[-1] == QueueCursor("m", False, day(5), number=2)


@pytest.mark.parametrize(
    ("jobs", "expected"),
    [
        ([job("a")], "m n o p q r default"),
        ([job("a", queue="default")], "m n o p q r default"),
        ([job("a"), job("a", queue="m"), job("a", queue="n")], "o p q r n"),
        ([job("a", queue="unlisted")], "q r"),
        ([job("a", -1, queue="m")], "q r"),
        ([job("a", 1, queue="m")], "default m n o p q r"),
    ],
    ids=["no queue", "default queue", "emptied queues", "oldest first", "lower priority", "higher priority"],
)
def test_the_queues_before_that_of_the_last_job_have_run_out(jobs, expected):
    turns = after_lookups(heads(["default", *"mnopqr"]))
    claim(turns, jobs)
    assert listed(turns, request("a", 9)) == expected.split()


def test_a_claim_that_empties_all_its_queues_is_followed_by_one_for_the_next_names():
    turns = after_lookups(heads("mnopqrstuvwx"))
    claim(turns, [job("a", queue="unlisted")])
    turns.looked_up(heads("qrstuvwx"), sent_at=1, took_s=0)
    assert listed(turns) == list("rstuv")


def test_queues_that_have_run_out_take_up_no_turn():
    turns = after_lookups(heads("mnopqr"))
    claim(turns, [job("a", queue="o")])
    assert [(turn.number, turn.queue) for turn in cursors(turns)["a"].turns] == list(enumerate("pqro"))


def test_without_an_order_the_listed_queues_take_turns_by_name():
    turns = QueueTurns(DEFAULT_QUEUES, ["m", "A", "Z"])
    turns.looked_up(heads("AZm"), sent_at=0, took_s=0)
    assert listed(turns) == ["A", "Z", "m"]


def test_more_urgent_jobs_take_no_turn():
    turns = after_lookups(heads("mno"))
    claim(turns, [job("a", queue="m")])
    claim(turns, [job("a", 1, queue="n")], priority=1)
    assert listed(turns) == ["n", "o", "m"]


def test_the_cursors_are_dropped_when_their_priority_has_no_job_left():
    for priorities in ({"a": -1}, {}):
        turns = after_lookups(heads("mno"))
        used, reply = cursors(turns), SharedClaim([], {"b": 1}, priorities)
        assert [turns.claimed([REQUEST], used, reply) for _ in range(2)] == [["a"], []]
        assert needs_lookup(turns, 9)


def test_a_claim_may_end_after_its_kinds_cursors_were_dropped():
    turns = after_lookups(heads("mn"))
    used = cursors(turns)
    turns.returned("a")
    assert turns.claimed([REQUEST], used, SharedClaim([job("a", queue="m")], {"a": 1}, {"a": 0})) == []
    turns.looked_up(heads("mn"), sent_at=1, took_s=0)
    assert listed(turns) == ["n", "m"]


def test_where_tenants_take_turns_a_queue_keeps_its_start_and_its_place_until_it_is_served():
    turns = after_lookups(heads("mno"))
    fair = request("a", 2, limits=Limits(fair=True)).behind("w")
    claim(turns, [job("a", queue="n", tenant="x")], asked=fair)
    turns.looked_up(heads("lmno", run_after=day(2)), sent_at=1, took_s=0)
    assert listed(turns, fair) == list("monl")
    assert cursors(turns, fair)["a"].turns[2] == QueueCursor("n", False, day(2), number=2)


def test_a_queue_loses_its_place_if_a_whole_round_of_tenants_takes_no_job_from_it():
    turns = after_lookups(heads("mno"))
    fair = request("a", 2, limits=Limits(fair=True))
    for after, tenant in ["yx", "xy", "yx"]:
        assert listed(turns, fair)[0] == "m"
        claim(turns, [job("a", queue="n", tenant=tenant)], asked=fair.behind(after))
    assert listed(turns, fair)[0] == "o"


def test_a_queue_is_forgotten_once_the_lookups_find_no_job_in_it():
    turns = after_lookups(heads("mno"), heads("m", has_more=True))
    assert listed(turns) == list("mno")
    turns.looked_up(heads("o"), sent_at=1, took_s=0)
    assert listed(turns) == list("mo")


@pytest.mark.parametrize("by_refill", [False, True])
@pytest.mark.parametrize(("queue", "expected"), [("m", ["n", "c", "m"]), (None, ["m", "n", "c"])])
def test_a_claim_without_cursors_counts_as_the_turn_of_its_last_jobs_queue(by_refill, queue, expected):
    turns, jobs = after_lookups(), [job("a", queue="n"), job("a", queue="n"), job("a", queue=queue)]
    if by_refill:
        turns.refilled(jobs, is_full=True)
    else:
        claim(turns, jobs)
    turns.looked_up(heads("cmn"), sent_at=0, took_s=0)
    assert listed(turns) == expected


def test_refills_begin_with_the_queue_after_the_last_one_that_was_served():
    turns = after_lookups()
    turns.refilled([job("a")], is_full=True)
    assert turns.in_turn("onm") == ["o", "n", "m"]
    turns.refilled([job("a", queue="n")], is_full=False)
    assert turns.in_turn("onm") == ["o", "m", "n"]
    turns.refilled([job("a", queue=queue) for queue in "mno"], is_full=False)
    assert turns.in_turn("onm") == ["o", "m", "n"]
    turns.claimed([REQUEST, request("b", 1)], {}, SharedClaim([job("a", queue="n"), job("b", queue="o")], {}, {}))
    assert turns.in_turn("onm") == ["m", "n", "o"]


def test_ordered_queues_take_no_turns():
    turns = QueueTurns(DEFAULT_QUEUES, ["o", "m", "n"], ordered=True)
    turns.looked_up(heads("amno"), sent_at=0, took_s=0)
    claim(turns, [job("a", queue="o")])
    assert listed(turns) == turns.in_turn("amno") == ["o", "m", "n", "a"]


def test_a_worker_with_one_queue_records_no_turns():
    turns, jobs = QueueTurns(DEFAULT_QUEUES, ["mail"]), [job("a")]
    turns.refilled(jobs, is_full=True)
    assert claim(turns, jobs) == []
    assert not needs_lookup(turns, 0)


# One order for all kinds


def common(turns, kinds="ab", *, now=0):
    return turns.cursors([request(kind, 1) for kind in kinds], places=1, in_order=True, now=now)


def numbered(cursors):
    return {one.kind: [(turn.number, turn.queue) for turn in one.turns] for one in cursors.values()}


def test_all_kinds_get_the_same_turns_and_each_reads_the_first_queue():
    turns = after_lookups(heads("moq") + heads("npr", kind="b"))
    assert numbered(common(turns)) == {"a": [(0, "m"), (2, "o")], "b": [(0, "m"), (1, "n"), (3, "p")]}
    claim(turns, [job("a", queue="m")])
    assert numbered(common(turns)) == {"a": [(0, "n"), (1, "o"), (3, "q")], "b": [(0, "n"), (2, "p")]}


@pytest.mark.parametrize("other", [[], heads("xy", kind="b", priority=4)])
def test_a_kind_without_jobs_at_the_highest_priority_reads_those_since_the_lookup(other):
    turns = after_lookups()
    turns.looked_up(heads(["default", "m"], priority=5) + other, sent_at=3, took_s=0)
    first = QueueCursor("default", True, age_s=4)
    assert common(turns, now=7)["b"] == ClaimCursor("b", 5, age_s=4, turns=(first,))


def test_kinds_with_one_queue_each_need_common_turns_only_if_the_queues_are_ordered():
    rows = heads("m") + heads("n", kind="b")
    assert common(after_lookups(rows)) == {}
    turns = QueueTurns(DEFAULT_QUEUES, ["n", "m"], ordered=True)
    turns.looked_up(rows, sent_at=0, took_s=0)
    assert numbered(common(turns)) == {"a": [(0, "n"), (1, "m")], "b": [(0, "n")]}
    assert common(turns, "a") == common(turns, "x") == common(turns, "") == {}


def test_jobs_are_sorted_by_priority_and_then_by_the_turn_of_their_queue():
    order = (QueueCursor("n", False), QueueCursor("default", True, number=1), QueueCursor("m", False, number=2))
    urgent, low = job("a", 1, queue="m"), job("a", -1, queue="n")
    unlisted, m, unnamed, n = (job("a", queue=queue) for queue in ("x", "m", None, "n"))
    ordered = in_claim_order([urgent, unlisted, m, unnamed, n, low], {"a": ClaimCursor("a", 0, turns=order)})
    assert ordered == [urgent, n, unnamed, m, unlisted, low]
