"""An ordinary error of ffmpeg is not mistaken for a fault of its machine."""

import pytest

from rota.runners.media.tool_faults import STDERR_BYTES, fault_of, signal_of

SHORTAGE = b"Error opening input file a: Out of memory.\n"


def test_a_message_that_quotes_an_argument_is_no_shortage():
    assert fault_of("ffmpeg", 1, SHORTAGE, ["-i", "a"]).error.code == "out_of_memory"
    assert fault_of("ffmpeg", 1, SHORTAGE, ["-i", "a: Out of memory"]) is None


@pytest.mark.parametrize(
    "stderr",
    [
        b"[info]     title           : Out of memory\n",
        "    title           : a\u2028b: Out of memory\n".encode(),
        b"tle           : Out of memory\n".ljust(STDERR_BYTES, b"x"),
        b"Too many packets buffered for output stream 0:1.\nError muxing a packet: No space left on device\n",
    ],
    ids=["level prefix", "Unicode line separator", "cut line", "muxing queue"],
)
def test_text_that_only_resembles_a_shortage_is_ignored(stderr):
    assert fault_of("ffmpeg", 1, stderr) is None


@pytest.mark.parametrize(
    ("level", "stopped"), [("error", True), ("16", True), ("quiet", False), ("level+fatal", False)]
)
def test_a_silent_exit_255_is_a_signal_only_if_errors_are_logged(level, stopped):
    assert (fault_of("ffmpeg", 255, b"", ["-v", level]) is not None) == stopped


def test_a_signal_is_recognised_inside_and_outside_bubblewrap():
    assert [code - 128 for code in range(256) if signal_of(code)] == [*range(1, 16), 24, 25, 31]
    for code in (-15, 143):
        assert signal_of(code) == 15 and fault_of("ffmpeg", code, b"").error.retryable
