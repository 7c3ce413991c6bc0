"""Collecting the output of a command, and finding its progress."""

import pytest

from rota.runners.workspaces.command_output import CommandOutput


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
