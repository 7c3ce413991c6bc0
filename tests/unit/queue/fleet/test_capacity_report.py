"""Workers' capacity reports, and the queue positions that are computed from them."""

from dataclasses import replace

from rota.interfaces.commands import ExecCapacity, KindShare, QueuedCall, QueuePosition
from rota.queue.fleet.capacity_report import (
    ServerFacts,
    calls_of,
    change_key,
    competing_kinds,
    convert_facts,
    count_unclaimed,
    decode_facts,
    encode_facts,
    kinds_of,
    kinds_using_service,
    position_of_queued,
)

VIDEO = ("cut", "mix")
WAITS = QueuedCall("j1", "cut", 5, 10.0, QueuePosition(2, 1, 30.0, 60.0))
CAPACITY = ExecCapacity(
    1,
    {
        "film": KindShare(("cut",), VIDEO, 3),
        "clip": KindShare(("mix",), VIDEO, 3),
        "page": KindShare(("ocr",), ("ocr",), 1),
    },
    (WAITS, QueuedCall("j2", "cut", 0, 1.0, runs=True)),
    (("cut", 5, 1), ("mix", 0, 4), ("ocr", 9, 7)),
)
ONE = ServerFacts(cpus=4, cpus_kept=1, cpu_kinds={"hash": 10}, exec=CAPACITY)
OTHER = ServerFacts(exec=ExecCapacity(1, {"film": KindShare(("cut",), VIDEO, 3)}, (), (("cut", 0, 2),)))


def test_report_round_trips_and_an_incompatible_one_is_empty() -> None:
    assert decode_facts(encode_facts(ONE)) == ONE
    assert encode_facts(ONE) == encode_facts(decode_facts(encode_facts(ONE)))
    assert decode_facts('{"cpus": 2, "later": [1]}') == ServerFacts(cpus=2)
    assert decode_facts('{"exec": {"kinds": 3}}') == convert_facts({"cpus": "many"}) == ServerFacts()


def test_position_change_counts_as_a_change_but_elapsed_time_does_not() -> None:
    def later(call: QueuedCall) -> ServerFacts:
        return replace(ONE, exec=replace(CAPACITY, calls=(call, CAPACITY.calls[1])))

    assert change_key(later(replace(WAITS, for_s=99.0, place=QueuePosition(2, 1, 20.0, 50.0)))) == change_key(ONE)
    assert change_key(later(replace(WAITS, place=QueuePosition(1, 1, 30.0, 60.0)))) != change_key(ONE)
    assert change_key(replace(ONE, exec=replace(CAPACITY, connected=0))) != change_key(ONE)
    assert change_key(ServerFacts(cpus=3)) == change_key(ServerFacts())
    known = replace(ONE, exec=replace(CAPACITY, times={"cut": (1.0, 2.0)}))
    assert (
        change_key(known)
        == change_key(replace(known, exec=replace(CAPACITY, times={"cut": (1.0, 9.0)})))
        != change_key(ONE)
    )


def test_kinds_compete_if_their_services_share_slots() -> None:
    assert competing_kinds("film", [ONE, OTHER]) == ["clip", "film"]
    assert competing_kinds("page", [ONE, OTHER]) == ["page"]
    assert competing_kinds("hash", [ONE, OTHER]) == competing_kinds("film", [ServerFacts()]) == []
    assert kinds_of("mix", CAPACITY) == ["clip", "film"]
    assert kinds_of("unheard", CAPACITY) == []
    assert kinds_using_service("mix", [ServerFacts(), OTHER, ONE]) == ["clip", "film"]
    assert kinds_using_service("unheard", [ONE, OTHER]) == []


def test_waiting_call_is_placed_behind_unclaimed_jobs() -> None:
    (call,) = calls_of("j1", ONE, unclaimed=3)
    assert call.place == QueuePosition(5, 1, 60.0, 120.0, 3)
    (runs,) = calls_of("j2", ONE, unclaimed=3)
    assert (runs.place, runs.runs) == (None, True)
    assert calls_of("j3", ONE, unclaimed=3) == calls_of("j1", None, unclaimed=3) == []


def test_unclaimed_job_is_behind_waiting_calls_of_at_least_its_priority() -> None:
    before = {"film": 3, "clip": 1}
    assert position_of_queued("film", 0, [ONE, OTHER], unclaimed=before) == QueuePosition(1 + 4 + 2 + 4, unclaimed=4)
    assert position_of_queued("film", 1, [ONE, OTHER], unclaimed={}) == QueuePosition(1)
    assert position_of_queued("film", 6, [ONE, OTHER], unclaimed={}) == QueuePosition(0)


def timed(slots: int = 2, **times: tuple[float, float]) -> ServerFacts:
    """Returns ONE with this number of slots for each kind, and with these known run times."""
    kinds = {name: replace(share, slots=slots) for name, share in CAPACITY.kinds.items()}
    return replace(ONE, exec=replace(CAPACITY, kinds=kinds, times=times))


def test_eta_sums_the_run_times_of_the_calls_ahead() -> None:
    one = timed(cut=(10.0, 20.0), mix=(1.0, 3.0))
    # Waiting: one call of cut and four of mix. Unclaimed: three films, which call cut, and a clip, which calls mix.
    found = position_of_queued("film", 0, [one], unclaimed={"film": 3, "clip": 1})
    assert (found.ahead, found.eta_low_s, found.eta_high_s) == (9, (4 * 10 + 5 * 1) / 2, (4 * 20 + 5 * 3) / 2 + 20)
    first = position_of_queued("film", 6, [one], unclaimed={})
    assert (first.ahead, first.eta_low_s, first.eta_high_s) == (0, 0, 20), "the one that runs may have just begun"
    wider = position_of_queued("film", 6, [one, timed(cut=(5.0, 60.0))], unclaimed={"film": 2})
    assert (wider.eta_low_s, wider.eta_high_s) == (5, 120), "as wide as what any worker saw"


def test_eta_is_unknown_without_run_times_or_slots() -> None:
    for one in (timed(cut=(10.0, 20.0)), timed(slots=0, cut=(10.0, 20.0), mix=(1.0, 3.0))):
        found = position_of_queued("film", 0, [one], unclaimed={"clip": 1})
        assert (found.ahead, found.eta_low_s, found.eta_high_s) == (6, None, None)
    runs = position_of_queued("film", 9, [timed(mix=(1.0, 3.0))], unclaimed={"clip": 1})
    assert runs.eta_low_s is None, "the run time of the running call is unknown"


def test_unclaimed_jobs_are_counted_by_service() -> None:
    due = {"film": 3, "clip": 2, "page": 5, "hash": 9}
    assert count_unclaimed(VIDEO, due, [ONE, OTHER]) == 5
    assert count_unclaimed(["ocr", "more"], due, [ONE, OTHER]) == 5
    assert count_unclaimed(["more"], due, [ONE, OTHER]) == 0


def test_a_worker_reports_early_when_its_concurrency_is_used_up() -> None:
    facts = ServerFacts(concurrency=2, concurrency_kinds=("mail",))
    assert change_key(facts, {}) == change_key(facts, {"mail": 1, "fetch": 9}) != change_key(facts, {"mail": 2})
