"""The lengths and the size of a film, as a viewer gets them."""

import pytest

from rota.runners.media.film import Film, Picture, film_of, shown_size

SIZE = (720, 576)
VIDEO = {"index": 2, "codec_type": "video", "width": 720, "height": 576}
AUDIO = {"codec_type": "audio"}


def described(*streams, gaps_s=None):
    return film_of({"format": {"duration": "99"}, "streams": streams}, gaps_s)


def test_a_film_spans_its_played_streams_and_has_its_first_picture_and_its_shortest_sound():
    film = described(
        VIDEO | {"index": 0, "duration": "50", "disposition": {"attached_pic": 1}},
        {"codec_type": "subtitle", "duration": "99"},
        VIDEO | {"start_time": "1", "duration": "8"},
        VIDEO | {"index": 3, "start_time": "1", "duration": "2"},
        AUDIO | {"start_time": "2", "duration": "9"},
        AUDIO | {"start_time": "2", "duration": "7"},
        gaps_s={0: 5, 2: 0.04},
    )
    assert film == Film(10, 99, Picture(8, SIZE, SIZE, gap_s=0.04), sound_s=7)


def test_a_stream_without_a_duration_lasts_as_long_as_the_file():
    assert described(VIDEO | {"duration": "N/A"}, AUDIO) == Film(99, 99, Picture(99, SIZE, SIZE), sound_s=99)


def test_an_empty_sound_is_not_a_missing_one():
    assert described(AUDIO | {"duration": "0"}) == Film(0, 99, sound_s=0)
    assert described(VIDEO).sound_s is None


@pytest.mark.parametrize(
    ("aspect", "rotation", "shown"),
    [
        ("64:45", 0, (1024, 576)),
        ("64:45", -90, (576, 1024)),
        ("1:1", 180, SIZE),
        (None, 90, (576, 720)),
        ("0:1", 0, SIZE),
        ("1:0", 0, SIZE),
    ],
)
def test_pixels_are_made_square_before_the_picture_is_rotated(aspect, rotation, shown):
    assert shown_size(VIDEO | {"sample_aspect_ratio": aspect, "side_data_list": [{}, {"rotation": rotation}]}) == shown


@pytest.mark.parametrize(
    ("picture_s", "gap_s", "description"),
    [(4, 1, None), (3.5, 1, "its picture lasts 3.5 s, not 10 s"), (1, 0, None), (1, None, None)],
)
def test_a_moving_picture_is_short_below_half_of_the_film(picture_s, gap_s, description):
    assert Film(10, 10, Picture(picture_s, SIZE, SIZE, gap_s=gap_s)).short_picture() == description


def test_joined_films_add_up_and_have_the_size_of_the_longer_picture():
    intro = Film(2, 3, Picture(1, (2, 2), (2, 2)), sound_s=2)
    main = Film(10, 11, Picture(9, SIZE, SIZE), sound_s=10)
    assert intro.followed_by(main) == Film(12, 14, Picture(10, SIZE, SIZE), sound_s=12)
    assert Film(1, 1).followed_by(Film(2, 2)) == Film(3, 3)
