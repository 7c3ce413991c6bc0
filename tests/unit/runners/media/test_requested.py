"""Reading what a spec requests, and the tolerances of the comparison."""

import pytest

from rota.runners.media.film import Film, Interval, Picture
from rota.runners.media.requested import Requested, requested_of


def film(picture_s=60, size=(1280, 720), *, sound_s=None):
    whole_s = max(picture_s, sound_s or 0)
    return Film(whole_s, whole_s, Picture(picture_s, size, size, gap_s=0.04), sound_s=sound_s)


@pytest.mark.parametrize(
    ("spec", "mode", "requested"),
    [
        ({}, None, None),
        ({"requested": [60]}, None, None),
        ({"requested": {"durationSec": 0, "width": True, "height": "720"}}, None, None),
        ({"requested": {"durationSec": -1, "height": 720}}, None, Requested(None, None, 720)),
        ({"requested": {"durationSec": 0.5}}, "StreamCopy", Requested(0.5, copies_streams=True)),
        ({"requested": {"width": 2}, "mode": "StreamCopy"}, None, Requested(None, 2, copies_streams=True)),
        ({"requested": {"width": 2}, "mode": "StreamCopy"}, "Reencode", Requested(None, 2)),
    ],
)
def test_only_positive_numbers_are_requests(spec, mode, requested):
    assert requested_of(spec, mode) == requested


@pytest.mark.parametrize(
    ("duration_s", "copies_streams", "shortest_s", "longest_s"),
    [(10, False, 9, 11), (100, False, 98, 102), (60, True, 50, 70), (8, True, 4, 18), (1000, True, 980, 1020)],
)
def test_the_tolerance_is_a_second_two_percent_or_a_key_frame_interval(
    duration_s, copies_streams, shortest_s, longest_s
):
    is_duration = Requested(duration_s, copies_streams=copies_streams).is_duration
    assert is_duration(shortest_s) and is_duration(longest_s)
    assert not is_duration(shortest_s - 0.01) and not is_duration(longest_s + 0.01)


@pytest.mark.parametrize(
    ("size", "fits"),
    [((1282, 600), True), ((1283, 600), False), ((1000, 718), True), ((1280, 180), True), ((1280, 179), False)],
)
def test_one_side_is_within_two_pixels_and_the_other_within_a_factor_of_four(size, fits):
    assert (Requested(None, 1280, 720).mismatch(film(size=size)) is None) is fits


@pytest.mark.parametrize(
    ("requested", "output", "mismatch"),
    [
        (Requested(30, height=480), film(), "it lasts 60 s, not 30 s, and its size is 1280x720, not 1280x480"),
        (Requested(60, height=720), Film(60, 60), "it has no video"),
        (Requested(60, height=720), Film(60, 60, is_opaque=True), None),
        (Requested(60), Film(60, 60), None),
        (Requested(60), Film(50, 60), "it lasts 50 s, not 60 s"),
    ],
)
def test_a_mismatch_names_every_difference_that_is_known(requested, output, mismatch):
    assert requested.mismatch(output) == mismatch


@pytest.mark.parametrize(
    ("output", "end", "may_inherit"),
    [
        (film(59), None, True),
        (film(30), Interval(30, 30), True),
        (film(29), None, False),
        (film(70), None, False),
        (film(10, sound_s=60), Interval(10, 50), True),
        (film(40, sound_s=40), None, False),
        (Film(60, 60), None, False),
    ],
)
def test_dropped_frames_can_explain_half_of_a_silent_film_or_any_part_of_one_with_full_sound(output, end, may_inherit):
    assert Requested(60).missing_end(output) == end
    assert Requested(60).may_inherit(output) is may_inherit


@pytest.mark.parametrize(("source_s", "mismatch"), [(64.5, None), (64.4, "it lasts 65 s, not 60 s")])
def test_a_sound_may_outlast_the_picture_by_half_a_second_more_than_in_its_source(source_s, mismatch):
    assert Requested(60).mismatch(film(sound_s=65), [film(sound_s=source_s)]) == mismatch
