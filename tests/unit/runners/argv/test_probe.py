"""Validating ffprobe command lines."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import compile_argv
from tests.unit.runners.argv.commands import SESSION


@pytest.mark.parametrize(
    ("argv", "right"),
    [
        (["in.mp4"], True),
        (["-version"], True),
        (["-i", "in.mp4", "-of", "csv=p=0"], True),
        (["in.mp4", "q.txt"], False),
        (["-show_format"], False),
        (["in.mp4", "-of", "nonsense"], False),
        (["in.mp4", "-report"], False),
        (["-show_entries", "a/b", "in.mp4"], False),
        (["in.mp4", "-o"], False),
        (["-c:v", "h264", "in.mp4"], True),
        (["-safe", "0", "in.mp4"], True),
        (["-movflags", "x", "in.mp4"], False),
        (["-hwaccel", "auto", "in.mp4"], True),
    ],
)
def test_ffprobe_command_lines_are_validated(argv: list[str], right: bool) -> None:
    if right:
        compile_argv("ffprobe", argv, SESSION)
    else:
        with pytest.raises(ArgvNotAllowed):
            compile_argv("ffprobe", argv, SESSION)
