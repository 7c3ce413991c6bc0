"""The reasons for what the gate leaves out."""

import pytest

from rota.runners.argv.tables.options import RULES
from rota.runners.argv.tables.refused import OPTIONS as REFUSED
from rota.runners.argv.tables.refused import reason_for, software_name


def test_refused_options_have_no_rule() -> None:
    assert not set(REFUSED) & set(RULES)


@pytest.mark.parametrize(
    ("name", "software"),
    [("h264_nvenc", "h264"), ("scale_cuda", "scale"), ("hevc_d3d12va", "hevc"), ("libx264", None), ("a_cuda_b", None)],
)
def test_a_hardware_name_starts_with_its_software_counterpart(name, software):
    assert software_name(name) == software


@pytest.mark.parametrize(
    ("kind", "name", "reason"),
    [
        ("muxer", "rtsp", "sessions have no network access"),
        ("demuxer", "rtsp", "sessions have no network access"),
        ("demuxer", "hls", "it opens the files that its input refers to"),
        ("muxer", "hls", None),
        ("muxer", "uncodedframecrc", "the ffmpeg program cannot feed it: use -f framecrc"),
        ("demuxer", "uncodedframecrc", None),
        ("filter", "frei0r", "it loads native code"),
        ("codec", "frei0r", None),
        ("codec", "libfaac", "ffmpeg has removed this encoder: use aac"),
        ("filter", "libfaac", None),
        ("codec", "av1_qsv", "it opens a device"),
        ("filter", "scale_vaapi", "it opens a device"),
        ("muxer", "av1_qsv", None),
    ],
)
def test_a_reason_applies_only_to_its_kind_of_component(kind, name, reason):
    assert reason_for(kind, name) == reason
