"""Checking a runner's output against the expected media properties."""

from typing import Any

import pytest

from rota.runners.media.expectation import Media, mismatch, sound_mismatch
from rota.runners.media.film import Film

PROBED = {
    "format": {"format_name": "mov,mp4,m4a", "duration": "10.040000"},
    "streams": [
        {"codec_type": "video", "codec_name": "h264", "width": 1280, "height": 720},
        {"codec_type": "audio", "codec_name": "aac"},
    ],
}


@pytest.mark.parametrize(
    "expected",
    [
        Media(),
        Media(duration_s=10),
        Media(duration_s=10.5, tolerance_s=0.5),
        Media(video="h264", audio="aac"),
        Media(video=True, audio=True),
        Media(width=1280, height=720),
        Media(format="mp4"),
        Media(streams=2),
    ],
)
def test_matching_media_is_accepted(expected: Media) -> None:
    assert mismatch(expected, PROBED) is None


@pytest.mark.parametrize(
    ("expected", "word"),
    [
        (Media(duration_s=9), "10.04 s"), (Media(duration_s=10.6), "not 10.6 s"), (Media(video="hevc"), "h264"),
        (Media(video=False), "a stream of video"), (Media(audio=False), "a stream of audio"),
        (Media(width=1281), "1280"), (Media(height=1), "720"), (Media(format="webm"), "mov"),
        (Media(streams=1), "2 streams"),
    ],
)  # fmt: skip
def test_a_mismatch_is_described(expected: Media, word: str) -> None:
    assert word in str(mismatch(expected, PROBED))


@pytest.mark.parametrize(
    "probed",
    [
        {}, {"streams": []}, {"streams": 7}, {"format": "x", "streams": [7]}, {"streams": [{"codec_type": "video"}]},
        {"format": {"duration": "nan"}, "streams": [{"codec_type": "video", "codec_name": "\x1b[31m"}]},
        {"format": {"duration": []}, "streams": [{"codec_type": "video", "codec_name": "h264", "width": "1280"}]},
    ],
)  # fmt: skip
def test_malformed_ffprobe_output_is_a_mismatch(probed: dict[str, Any]) -> None:
    wrong = mismatch(Media(duration_s=10, video="h264", width=1280), probed)
    assert wrong is not None and wrong.isprintable()


@pytest.mark.parametrize(
    ("streams", "wrong"),
    [
        ([("0.000000", "10.0"), ("0.0", "4.0")], None), ([("1.4", "10.0"), ("1.45", "9.9")], None),
        ([(None, None), ("N/A", "10.1")], None), ([(None, None)], None),
        ([("0.0", "0.04")], "0.04 s"), ([("0.0", "0.1"), ("0.0", "0.2")], "0.2 s"), ([("0.0", "nan")], "nan"),
        ([("0.0", "30.0")], "30 s"),
    ],
)  # fmt: skip
def test_stream_durations_are_checked_as_well_as_the_containers(
    streams: list[tuple[str | None, str | None]], wrong: str | None
) -> None:
    probed_streams = [{"codec_type": "video", "start_time": start, "duration": length} for start, length in streams]
    probed = {"format": {"duration": "10.0"}, "streams": probed_streams}
    found = mismatch(Media(duration_s=10), probed)
    assert found is None if wrong is None else wrong in str(found)


@pytest.mark.parametrize("expected", [Media(video=False), Media(video="mjpeg", width=32)])
def test_a_cover_is_a_video_only_for_a_caller_that_asks_for_one(expected: Media) -> None:
    cover = {"codec_type": "video", "codec_name": "mjpeg", "width": 32, "disposition": {"attached_pic": 1}}
    assert mismatch(expected, {"streams": [{"codec_type": "audio"}, cover]}) is None


@pytest.mark.parametrize(("width", "wrong"), [(64, None), (128, None), (96, "its width is 128, not 96")])
def test_a_width_may_be_the_stored_or_the_shown_one(width: int, wrong: str | None) -> None:
    narrow = {"codec_type": "video", "width": 64, "height": 48, "sample_aspect_ratio": "2:1"}
    assert mismatch(Media(width=width), {"streams": [narrow]}) == wrong


@pytest.mark.parametrize(("length_s", "wrong"), [(6, None), (6.5, None), (20, "its sound lasts 6 s, not 20 s")])
def test_the_sound_has_its_own_expected_length(length_s: float, wrong: str | None) -> None:
    assert sound_mismatch(Media(audio_duration_s=length_s), Film(20, 20, sound_s=6)) == wrong
