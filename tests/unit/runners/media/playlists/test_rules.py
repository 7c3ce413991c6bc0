"""Whether the segments of a playlist hold what it promises."""

from pathlib import Path

import pytest

from rota.runners.media.expectation import Media
from rota.runners.media.film import Film, Interval, Picture
from rota.runners.media.playlists import rules
from rota.runners.media.playlists.model import InvalidPlaylist, Playlist, Rendition, Segment
from rota.runners.media.playlists.rules import Piece

FILE = Path("a.ts")


def piece(size_bytes=100):
    return Piece("a.ts", FILE, 0, size_bytes, 100)


def video(length_s, width=64, gap_s=None):
    film = Film(length_s, length_s, Picture(length_s, (width, 36), (width, 36), gap_s=gap_s))
    return film, {"streams": [{"codec_type": "video", "width": width, "height": 36}]}


def audio(length_s):
    return Film(length_s, length_s, sound_s=length_s), {"streams": [{"codec_type": "audio", "codec_name": "aac"}]}


def opaque(length_s):
    return Film(length_s, length_s, is_opaque=True), {}


def problem(check, *args, **options):
    try:
        check(*args, **options)
    except InvalidPlaylist as error:
        return str(error)
    return None


TRUNCATED = "lists the segment 'a.ts', which is truncated"


@pytest.mark.parametrize(
    ("span", "is_film", "expected"), [(None, True, (0, 100)), ((40, 60), True, (40, 60)), ((40, 0), False, (40, 0))]
)
def test_a_segment_is_its_byte_range_or_its_whole_file(span, is_film, expected):
    assert rules.piece_of(Segment("a.ts", span), FILE, 100, is_film=is_film) == Piece("a.ts", FILE, *expected, 100)


@pytest.mark.parametrize("span", [(40, 61), (40, 0)])
def test_a_segment_of_a_film_is_truncated_if_it_is_empty_or_ends_after_its_file(span):
    assert problem(rules.piece_of, Segment("a.ts", span), FILE, 100, is_film=True) == TRUNCATED


def test_an_absent_segment_must_be_optional_or_on_another_server():
    def parts_with(segment):
        return rules.parts_of(Rendition(((Segment("a.ts"), segment),), None), {Segment("a.ts"): piece()}.get)

    assert parts_with(Segment("b.ts", is_optional=True)) == [(piece(),)]
    assert parts_with(Segment("https://ads.invalid/b.ts")) is None
    assert problem(parts_with, Segment("b.ts")) == "lists the segment 'b.ts', which was not published"


@pytest.mark.parametrize(
    ("parts", "is_opaque", "probed"),
    [
        ([[piece(1)]] * 32, False, True),
        ([[piece(1)]] * 33, False, False),
        ([[piece()] * 4], False, True),
        ([[piece()] * 4, [piece(1)]], False, False),
        ([[piece()]], True, False),
    ],
)
def test_a_rendition_is_probed_only_if_joining_it_is_cheap(parts, is_opaque, probed):
    assert rules.can_be_probed(Rendition((), None, is_opaque), parts) is probed


@pytest.mark.parametrize(("stated_s", "ends_at_s", "length_s"), [(5, 9, 5), (None, 9, 9), (None, None, 0)])
def test_a_rendition_that_is_not_probed_lasts_as_long_as_stated(stated_s, ends_at_s, length_s):
    assert rules.as_stated(Rendition((), stated_s), Playlist(ends_at_s=ends_at_s)) == opaque(length_s)[0]


@pytest.mark.parametrize(
    ("name", "size_bytes", "expected"),
    [("mpegts", 376, None), ("mpegts", 384, None), ("mpegts", 375, TRUNCATED), ("mov", 375, None)],
)
def test_a_transport_stream_consists_of_whole_packets(name, size_bytes, expected):
    assert problem(rules.check_packets, {"format": {"format_name": name}}, [piece(size_bytes)]) == expected


@pytest.mark.parametrize(
    ("sources", "explained"),
    [
        ([None], True),
        ([video(60, gap_s=2)[0]], True),
        ([video(60, gap_s=1.9)[0]], False),
        ([audio(60)[0]], False),
        ([], False),
    ],
)
def test_a_hole_may_last_twice_as_long_as_a_gap_in_a_source(sources, explained):
    assert (problem(rules.check_hole, video(60)[0], Interval(10, 4), sources) is None) is explained


@pytest.mark.parametrize(
    ("measured", "stated_s", "ends_at_s", "expected"),
    [
        (video(9), 10, None, None),
        (video(8.5), 10, None, "states 10 s for segments that last 8.5 s"),
        (video(8.5, gap_s=0.5), 10, None, None),
        (video(5), None, 10, "states 10 s for segments that last 5 s"),
        (audio(5), None, 10, None),
        (video(11), None, 10, None),
        (video(11.5), None, 10, "ends after 10 s of 11.5 s"),
        (audio(15), None, 10, None),
    ],
)
def test_segments_last_as_stated_within_a_second_and_a_frame(measured, stated_s, ends_at_s, expected):
    assert problem(rules.check_length, measured[0], Rendition((), stated_s), Playlist(ends_at_s=ends_at_s)) == expected


def test_sound_that_is_stored_apart_belongs_to_each_picture():
    films = rules.films_of([video(10), video(10, 32), audio(12), audio(8)], None, is_dash=False)
    assert [(film.picture.shown[0], film.duration_s, film.sound_s) for film in films] == [(64, 12, 8), (32, 12, 8)]


@pytest.mark.parametrize(
    ("measured", "even"),
    [
        ([video(10), video(9)], True),
        ([video(10), video(8.5)], False),
        ([video(10), video(5, gap_s=20)], True),
        ([video(10), opaque(5)], True),
        ([audio(10), audio(5)], False),
    ],
)
def test_the_renditions_that_a_viewer_chooses_between_are_equally_long(measured, even):
    found = problem(rules.films_of, measured, None, is_dash=False)
    assert found is None if even else found.startswith("has renditions of different lengths")


@pytest.mark.parametrize(
    ("measured", "expect", "difference"),
    [
        ([video(10, 32), video(10), audio(10)], Media(width=64, audio="aac", streams=2, format="dash"), None),
        ([video(10, 32), video(10)], Media(width=32), "its width is 64, not 32"),
        ([video(10), audio(8)], Media(audio_duration_s=10), "its sound lasts 8 s, not 10 s"),
        ([video(2, gap_s=1), audio(10)], Media(duration_s=10), "its picture lasts 2 s, not 10 s"),
        ([opaque(10)], Media(duration_s=10, video="h264"), None),
        ([opaque(8)], Media(duration_s=10), "it lasts 8 s, not 10 s"),
    ],
)
def test_the_expectation_applies_to_the_largest_picture_with_its_sound(measured, expect, difference):
    expected = difference and f"does not match the expectation: {difference}"
    assert problem(rules.films_of, measured, expect, is_dash=True) == expected
