"""When a reported duration can be trusted, and how a duration is measured from packets."""

import pytest

from rota.runners.media.duration import PacketTimes, is_stored, is_truncated
from rota.runners.media.film import Interval

VIDEO = {"index": 0, "codec_type": "video", "time_base": "1/8"}
AUDIO = {"index": 1, "codec_type": "audio", "time_base": "1/8"}


def probed(name, duration="10", streams=(VIDEO,)):
    return {"format": {"format_name": name, "duration": duration}, "streams": list(streams)}


def packet(pts, duration=1, *, dts=None, index=0, pos="N/A", flags="__"):
    """Times are in eighths of a second."""
    dts = pts if dts is None else dts
    return f"packet|stream_index={index}|pts={pts}|dts={dts}|duration={duration}|pos={pos}|flags={flags}\n".encode()


def times_of(name, packets, streams=(VIDEO,), cuts=()):
    times = PacketTimes(probed(name, streams=streams), cuts)
    times.feed(b"".join(packets))
    return times


@pytest.mark.parametrize(
    ("name", "duration", "warned", "stored"),
    [
        ("mov,mp4,m4a", "10", False, True),
        ("mp3", "10", True, False),
        ("wav", "0", False, False),
        ("matroska,webm", "10", False, False),
    ],
)
def test_only_some_formats_store_an_exact_duration(name, duration, warned, stored):
    assert is_stored(probed(name, duration), warned=warned) is stored


@pytest.mark.parametrize(
    ("name", "measured_s", "stderr", "truncated"),
    [
        ("mov,mp4", 10, b"stream 0, offset 0x30: partial file\n", True),
        ("mov,mp4", 1, b"", False),
        ("gif", 1, b"", False),
        ("mp3", 9.75, b"", False),
        ("mp3", 9.74, b"", True),
        ("mp3", None, b"", True),
    ],
)
def test_a_truncated_video_shows_in_the_log_and_truncated_audio_in_its_length(name, measured_s, stderr, truncated):
    assert is_truncated(probed(name), measured_s, stderr) is truncated


@pytest.mark.parametrize(
    ("name", "packets", "ticks"),
    [
        pytest.param("nut", [packet(8, 2), packet(10, 3)], 5, id="late start"),
        pytest.param("nut", [packet(0), packet(2, dts=1), packet(1, dts=2)], 3, id="reordered frames"),
        pytest.param("flv", [packet(0, "N/A"), packet(3, "N/A")], 6, id="no durations"),
        pytest.param("h264", [packet("N/A", 2)] * 3, 6, id="no timestamps"),
        pytest.param("mpegts", [packet(0, 2), packet("N/A", "N/A")], 2, id="nothing known"),
        pytest.param("mpegts", [packet(0, 5), packet(5, 5), packet(0, 5)], 15, id="joined files"),
        pytest.param("mpegts", [packet(0, 4), packet(4, 4), packet(0, 4)], 8, id="small step back"),
        pytest.param("nut", [packet(0, 5), packet(5, 5), packet(0, 5)], 10, id="format cannot be joined"),
        pytest.param("mov", [packet(0, 9), packet(1)], 2, id="decoding durations"),
        pytest.param("mov", [packet(0), packet(1), packet(2, flags="_D")], 2, id="edit list"),
    ],
)
def test_the_duration_lasts_from_the_first_packet_to_the_end_of_the_last(name, packets, ticks):
    assert times_of(name, packets).duration_s() == ticks / 8


@pytest.mark.parametrize("change", [{"codec_type": "data"}, {"time_base": "0/0"}, {"disposition": {"attached_pic": 1}}])
def test_the_packets_of_data_and_cover_images_give_no_duration(change):
    assert times_of("nut", [packet(0)], [VIDEO | change]).duration_s() is None


def test_a_chunk_may_end_inside_a_line():
    times = times_of("nut", [packet(0, 16)[:20]])
    assert times.duration_s() is None
    times.feed(packet(0, 16)[20:])
    assert times.duration_s() == 2


def test_measured_times_replace_the_reported_ones():
    measured = times_of("nut", [packet(8, 16)], [VIDEO, AUDIO]).measured()
    assert measured["format"] == {"format_name": "nut", "duration": 2}
    assert measured["streams"] == [VIDEO | {"start_time": 1, "duration": 2}, AUDIO | {"start_time": 1, "duration": 0}]


@pytest.mark.parametrize(
    ("stream", "last", "expected"), [(VIDEO, 24, (2.125, 2.125)), (VIDEO, 16, None), (AUDIO, 24, None)]
)
def test_a_picture_is_extended_only_if_a_frame_starts_after_its_reported_end(stream, last, expected):
    stream = stream | {"start_time": "1", "duration": "1"}
    packets = [packet(pts, index=stream["index"]) for pts in (8, last)]
    extended = times_of("mov", packets, [stream]).extended()
    assert (extended["format"]["duration"], extended["streams"][0]["duration"]) == (expected or ("10", "1"))


def two_segments(gap, pause, index=0):
    return [packet(8, index=index, pos=0), packet(8 + gap, index=index), packet(8 + gap + pause, index=index, pos=100)]


@pytest.mark.parametrize(
    ("gap", "pause", "hole"),
    [(1, 5, Interval(1 / 8, 5 / 8)), (1, 4, None), (4, 9, Interval(4 / 8, 9 / 8)), (4, 8, None)],
)
def test_a_hole_lasts_over_half_a_second_and_over_twice_any_other_gap(gap, pause, hole):
    times = times_of("mpegts", two_segments(gap, pause), cuts=[100])
    assert times.hole() == hole
    assert times.gaps_s() == {0: pause / 8}


@pytest.mark.parametrize(("audio_pause", "hole"), [(8, Interval(1 / 8, 1)), (1, None)])
def test_a_hole_is_the_time_that_all_streams_lack(audio_pause, hole):
    packets = two_segments(1, 16) + two_segments(1, audio_pause, index=1)
    assert times_of("mpegts", packets, [VIDEO, AUDIO], [100]).hole() == hole
