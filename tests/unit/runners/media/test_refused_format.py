"""Finding and rewording ffmpeg's error for a demuxer that is not allowed."""

import pytest

from rota.runners.media.refused_format import refused_format, with_refusals_explained

HLS = "[hls @ 0x55d0] Format not on whitelist 'aac,mov'"
MOV = "[mov,mp4 @ 000001c4] [error] Format not on whitelist 'aac'"


@pytest.mark.parametrize(
    ("log", "name"),
    [(f"before\n{HLS}\n{MOV}", "hls"), (MOV, "mov,mp4"), ("[file @ 0x1] Protocol 'a' not on whitelist 'file'", None)],
)
def test_the_first_refused_demuxer_is_found_with_or_without_a_log_level(log, name):
    assert refused_format(log) == name


def test_only_the_lines_of_refusals_are_replaced():
    assert with_refusals_explained(f"{HLS}\nbetween\n{MOV}").splitlines() == [
        "The input format hls is not allowed in a session.",
        "between",
        "The input format mov,mp4 is not allowed in a session.",
    ]
