"""Which outputs are compared with the spec, and how closely."""

import itertools

import pytest

from rota import Media
from rota.interfaces.sessions import SessionRequest
from rota.runners.client.order import Candidate, Order
from rota.runners.media.film import Film, Interval, Picture
from rota.runners.media.playlists.rules import check_hole, inside_of

SPEC = {"requested": {"durationSec": 60, "width": 1920, "height": 1080}}


def order_of(job_type="video.compile", spec=SPEC, **options):
    return Order(SessionRequest(job_type, "CloudPool", "acme", "e", spec=spec, **options))


def film(seconds=60, size=(1920, 1080), *, whole_s=None, rotated=False, gap_s=0.04, **more):
    more.setdefault("sound_s", whole_s)
    whole_s = whole_s or seconds
    return Film(whole_s, whole_s, Picture(seconds, size, size[::-1] if rotated else size, rotated, gap_s), **more)


def refusal(*films, sources=(), expect=None, **options):
    order = order_of(**options)
    for n, one in enumerate(films):
        order.record(str(n), [Candidate(str(n), "video", one, expect)])
    return order.refusal(sources)


@pytest.mark.parametrize(
    ("seconds", "size", "mode", "matches"),
    [
        (59.1, (1920, 800), None, True),
        (60, (608, 1080), None, True),
        (68, (1920, 1080), "StreamCopy", True),
        (68, (1920, 1080), None, False),
        (40, (1920, 1080), "StreamCopy", False),
        (60, (1280, 720), None, False),
        (60, (1920, 2), None, False),
    ],
)
def test_the_spec_allows_for_rounding_aspect_ratios_and_key_frames(seconds, size, mode, matches):
    assert (refusal(film(seconds, size), mode=mode) is None) == matches


@pytest.mark.parametrize(
    ("output", "source", "reason"),
    [
        (film(size=(1080, 1920)), film(rotated=True), None),
        (film(size=(1080, 1920)), film(), "size is 1080x1920"),
        (film(size=(640, 360)), film(size=(641, 361)), None),
        (film(size=(854, 480)), film(size=(1000, 562)), None),
        (film(size=(360, 640)), film(size=(640, 360), rotated=True), None),
        (film(size=(160, 90)), film(size=(640, 360)), "size is 160x90"),
        (film(size=(1280, 720)), film(), "size is 1280x720"),
        (film(size=(1280, 720)), None, None),
        (film(10, (640, 360)), film(size=(640, 360)), "lasts 10 s"),
        (film(10), None, "lasts 10 s"),
        (film(55, whole_s=60), film(55, whole_s=60), None),
        (film(55, whole_s=60), film(), "picture lasts 55 s"),
        (film(10, whole_s=60), film(10, whole_s=60), None),
        (film(10, whole_s=60), film(15, whole_s=60), "picture lasts 10 s"),
        (film(10, whole_s=60), film(10), "picture lasts 10 s"),
        (film(10, whole_s=60), None, "picture lasts 10 s"),
        (film(size=(1080, 1920)), film(size=(2160, 3840)), None),
        (film(size=(720, 1280)), film(size=(2160, 3840)), "size is 720x1280"),
        (film(40), film(stills={Interval(40, 20)}), None),
        (film(40), film(90, stills={Interval(40, 20)}), "lasts 40 s"),
        (film(40, sound_s=40), film(stills={Interval(40, 20)}), "lasts 40 s"),
        (film(20), film(stills={Interval(20, 40)}), "lasts 20 s"),
        (film(40, gap_s=20), film(40, gap_s=20), None),
        (film(40, gap_s=20), film(gap_s=20), "lasts 40 s"),
        (film(40), film(40), "lasts 40 s"),
        (film(40), film(40, whole_s=60), "lasts 40 s"),
        (film(40), None, "lasts 40 s"),
        (film(70, reported=film()), film(70), None),
        (film(55, whole_s=60, gap_s=5), film(), None),
        (film(0.04, whole_s=60, gap_s=0), film(), None),
        (film(60, whole_s=65), film(60, whole_s=65), None),
        (film(60, whole_s=200), film(), "lasts 200 s"),
    ],
)
def test_a_difference_is_accepted_only_if_a_source_explains_it(output, source, reason):
    found = refusal(output, sources=[source])
    assert found is None if reason is None else reason in found


@pytest.mark.parametrize(
    ("output", "expect", "passes"),
    [
        (film(4, (64, 36)), Media(), True),
        (film(4, (64, 36)), Media(duration_s=4), True),
        (film(57), Media(duration_s=60, tolerance_s=5), True),
        (film(60, (64, 36)), Media(width=64), True),
        (film(4), Media(streams=2), False),
        (film(4, (64, 36)), Media(width=64), False),
        (film(60, (64, 36)), Media(video="h264"), False),
        (film(40, whole_s=60), Media(duration_s=60), False),
    ],
)
def test_an_expectation_replaces_only_what_it_states(output, expect, passes):
    assert (refusal(output, expect=expect) is None) == passes


@pytest.mark.parametrize(
    ("sound_s", "expect", "warns"),
    [
        (50, None, True),
        (50, Media(duration_s=60), True),
        (59, None, False),
        (None, None, False),
        (50, Media(), False),
        (50, Media(audio_duration_s=50), False),
    ],
)
def test_a_short_sound_gets_a_warning_unless_it_is_expected(sound_s, expect, warns):
    assert (Candidate("a.mp4", "video", film(sound_s=sound_s), expect).short_sound() is not None) == warns


def test_a_silent_part_of_a_playlist_adds_no_sound():
    assert film().followed_by(film(sound_s=60)).followed_by(film()).sound_s == 60


def test_a_still_source_explains_a_pause_only_in_a_silent_rendition():
    hole = Interval(10, 5)
    stills = {inside_of(hole)}
    check_hole(film(), hole, [film(stills=stills)])
    for output, source in [(film(sound_s=60), film(stills=stills)), (film(), film(9, stills=stills)), (film(), film())]:
        with pytest.raises(ValueError, match=r"lacks 5\.0 s"):
            check_hole(output, hole, [source])


def test_one_match_is_enough_in_any_order_but_the_films_of_a_set_must_all_be_complete():
    for films in itertools.permutations([film(), film(4), film(size=(640, 360))]):
        assert refusal(*films) is None
    full, small, short = (Candidate("f", "video", one) for one in (film(), film(size=(640, 360)), film(4)))
    assert order_of().uneven([full, small], ()) is None
    assert order_of().uneven([short, short], ()) is None
    assert "lasts 4 s" in order_of().uneven([small, short], ())


def test_audio_is_ordered_by_a_spec_without_a_size_and_an_extract_session_orders_nothing():
    assert order_of(spec={"requested": {"durationSec": 60}}).concerns("audio") and not order_of().concerns("audio")
    assert not order_of("video.analyze.extract").concerns("video")
