"""Validating ffprobe command lines."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import compile_argv
from rota.runners.argv.files import FileAccess
from rota.runners.argv.probe import compile_ffprobe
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


def probe(line):
    return " ".join(compile_ffprobe(line.split(), FileAccess(SESSION)))


@pytest.mark.parametrize(
    ("options", "kept"),
    [
        ("-show_streams -noprivate", "-show_streams -noprivate"),
        ("-select_streams v:0 -of json=c=1", "-select_streams v:0 -of json=c=1"),
        ("-probesize 5M -c:v h264", "-probesize 5M -c:v h264"),
        ("-o out.json", "-o ./out.json"),
        ("-pretty -o - -safe 0 -hwaccel auto", "-pretty"),
    ],
)
def test_options_come_before_the_pinned_input(options, kept):
    pinned_input = "-protocol_whitelist file,pipe -format_whitelist mov -f mov -i ./in.mp4"
    assert probe(f"in.mp4 -f mp4 {options}") == f"{kept} {pinned_input}"


def test_the_pattern_type_applies_to_the_input():
    assert probe("-pattern_type glob -i *.png").endswith("-f image2 -pattern_type glob -i ./*.png")


@pytest.mark.parametrize("line", ["-sections", "-of json -show_versions"])
def test_a_description_of_the_program_needs_no_input(line):
    assert probe(line) == line


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("in.mp4 -i q.txt", "-i 'q.txt': ffprobe reads one input"),
        ("in.mp4 /x", "not relative to the session"),
        ("-", "no standard input"),
        ("in.mp4 -noshow_format", "-noshow_format: its value is missing"),
        ("in.mp4 -pretty:v", "-pretty:v: its value is missing"),
        ("in.mp4 -threads many", "-threads: the value 'many' is not allowed"),
        ("in.mp4 -c:v libx264", "-c:v libx264: "),
        ("in.mp4 -safe 2", "-safe: "),
        ("in.mp4 -hwaccel cuda", "devices are not opened"),
        ("in.mp4 -dump_attachment a", "-dump_attachment: "),
    ],
)
def test_the_error_names_what_ffprobe_may_not_do(line, message):
    with pytest.raises(ArgvNotAllowed, match=message):
        probe(line)
