"""How a worker shares its concurrent requests among targets."""

from hypothesis import given
from hypothesis import strategies as st

from rota.webhooks.lanes import DEPTH_MAX, Lanes


def lanes_with(limit=4, **response_s):
    lanes = Lanes(limit, lease_s=35)
    lanes.add_due(response_s)
    for target, took_s in response_s.items():
        if took_s is not None:
            lanes.answered(target, took_s)
    return lanes


def fill(lanes, now=0):
    return [lane for share in lanes.plan(now, jobs_max=1000) for lane in lanes.open(share, share.jobs, now)]


def targets(opened):
    return "".join(sorted(lane.target for lane in opened))


def test_a_target_gets_one_lane_until_it_has_answered_and_never_all():
    assert targets(fill(lanes_with(a=None))) == "a"
    assert targets(fill(lanes_with(a=0.1))) == "aaa"
    assert targets(fill(lanes_with(1, a=0.1))) == "a"
    assert targets(fill(lanes_with(a=0.1, b=0.1))) == "aabb"


def test_slow_targets_share_half_of_the_lanes_and_take_turns():
    lanes = lanes_with(a=15, b=15, c=15, z=0.1)
    opened = fill(lanes)
    assert targets(opened) == "abzz"
    assert lanes.leave(opened[0])
    assert targets(fill(lanes)) == "c"


def test_a_request_in_progress_makes_its_target_slow():
    lanes = lanes_with(a=0.1)
    fill(lanes)
    lanes.answered("b", 15)
    lanes.add_due("b")
    assert fill(lanes, now=3) == []


def test_only_a_very_fast_target_has_deliveries_claimed_ahead():
    opened = fill(lanes_with(a=0.0, b=0.024, c=0.06, d=None))
    assert [lane.left for lane in opened] == [DEPTH_MAX, 4, 1, 1]


def test_a_failure_stops_its_target_until_it_is_logged():
    lanes = lanes_with(a=0.0)
    lanes.failed("a")
    assert lanes.has_failed_since("a", 5) and fill(lanes) == []
    lanes.logged("a", 2)
    assert [lanes.has_failed_since("a", claimed_at) for claimed_at in (1, 3)] == [True, False]
    assert [lane.left for lane in fill(lanes, now=3)] == [1, 1, 1]


def test_a_lane_whose_job_never_started_is_freed_with_the_lease():
    lanes = lanes_with(1, a=0.1)
    fill(lanes)
    assert (lanes.free(34), lanes.free(35)) == (0, 1)


@given(st.integers(1, 8), st.lists(st.sampled_from([None, 0.0, 0.1, 15]), min_size=1, max_size=12))
def test_the_limit_holds_and_every_target_gets_a_turn(limit, response_s):
    lanes = lanes_with(limit, **{str(number): took_s for number, took_s in enumerate(response_s)})
    running, served = [], set()
    for _ in range(10 * len(response_s)):
        running += fill(lanes)
        assert 1 <= len(running) <= limit
        served.add((lane := running.pop(0)).target)
        while not lanes.leave(lane):
            pass
    assert len(served) == len(response_s)
