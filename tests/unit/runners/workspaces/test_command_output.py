"""Collecting the output of a command, and finding its progress."""

import pytest

from rota.runners.workspaces.command_output import SEARCHED_BYTES, SUMMARY_CHARACTERS, CommandOutput


@pytest.mark.parametrize(
    ("chunks", "counted"),
    [
        ([b"Rendered 3/30\nRendered 4/30, time remaining: 2s\n"], (4, 30)),
        ([b"Rendered 3/3", b"0\r"], (3, 30)),
        ([b"Rendered 3/3"], None),
        ([b"\x1b[32m5/30\x1b[39m\nother\n"], (5, 30)),
        ([b"> render Main --scale=1/2\n", b"2026/01/02 out/1/2.png 0/0 9/2\n"], None),
    ],
)
def test_progress_is_the_last_count_in_the_output(chunks, counted):
    output = CommandOutput()
    for chunk in chunks:
        output.write(output.stdout, chunk)
    assert output.counted == counted


def test_each_stream_has_its_own_unfinished_line():
    output = CommandOutput()
    output.write(output.stdout, b"3/")
    output.write(output.stderr, b"9\n")
    assert output.counted is None
    output.write(output.stdout, b"3\n")
    output.write(output.stderr, b"no count\n")
    assert output.counted == (3, 3)


def test_only_the_end_of_a_large_chunk_is_searched():
    output = CommandOutput()
    output.write(output.stdout, b"1/2\n" + b"x" * SEARCHED_BYTES)
    assert output.counted is None


@pytest.mark.parametrize(
    ("stdout", "stderr", "summary"),
    [
        (b"", b"", ""),
        (b"", b"failed \xff\n", " Its output ends with:\nfailed \ufffd"),
        (b"a" + b"b" * SUMMARY_CHARACTERS, b"c", f" Its output ends with:\n{'b' * SUMMARY_CHARACTERS}\nc"),
    ],
    ids=["silent", "one stream", "long"],
)
def test_the_summary_quotes_the_end_of_each_stream(stdout, stderr, summary):
    output = CommandOutput()
    output.write(output.stderr, stderr)
    output.write(output.stdout, stdout)
    assert output.summary() == summary
