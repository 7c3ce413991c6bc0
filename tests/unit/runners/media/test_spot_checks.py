"""Whether the packets of a spot check have decoded to frames."""

import pytest

from rota.runners.media.spot_checks import lacks_key_frame, undecoded_stream


def packet(flags="__", *, pts="5", dts="N/A", kind="video", index=0):
    return f"packet|codec_type={kind}|stream_index={index}|pts_time={pts}|dts_time={dts}|flags={flags}\n"


def frame(time="5", index=0):
    return f"frame|stream_index={index}|best_effort_timestamp_time={time}\n"


KEY = packet("K_")


@pytest.mark.parametrize(
    ("listing", "lacks"),
    [(packet() + packet("K_", kind="audio"), True), (packet() + KEY, False), (packet(kind="audio"), False)],
)
def test_only_video_needs_a_key_frame(listing, lacks):
    assert lacks_key_frame(listing) is lacks


@pytest.mark.parametrize(
    ("listing", "index"),
    [
        pytest.param(KEY * 2, None, id="too few packets"),
        pytest.param(KEY + packet() * 2, 0, id="no frame"),
        pytest.param(KEY * 5 + frame(), None, id="five packets for a frame"),
        pytest.param(KEY * 6 + frame(), 0, id="six packets for a frame"),
        pytest.param(KEY * 3 + frame("4.9"), 0, id="frame before the spot"),
        pytest.param(KEY * 3 + frame("N/A"), None, id="frame without a time"),
        pytest.param(packet() * 3 + KEY, None, id="before the key frame"),
        pytest.param(KEY + packet("_D") * 3, None, id="discarded packets"),
        pytest.param(KEY + packet(pts="4.9", dts="5") * 3, None, id="shown before the spot"),
        pytest.param(KEY + packet(pts="N/A", dts="4.9") * 3, None, id="decoded before the spot"),
        pytest.param(packet("K_", kind="subtitle") * 3, None, id="subtitles"),
        pytest.param(KEY + frame() + packet("K_", kind="audio", index=1) * 3, 1, id="second stream"),
    ],
)
def test_a_stream_needs_a_frame_for_every_three_decodable_packets(listing, index):
    assert undecoded_stream(listing, 5) == index
