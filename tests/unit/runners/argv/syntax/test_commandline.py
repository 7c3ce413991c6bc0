"""Splitting an ffmpeg command line into global options, inputs and outputs."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv.syntax.commandline import (
    ARGUMENT_CHARACTERS_MAX,
    ARGUMENTS_MAX,
    check_elements,
    parse,
)


def options_of(options):
    return [(option.argument, option.value) for option in options]


def files_of(files):
    return [(file.name, options_of(file.options)) for file in files]


def test_an_option_belongs_to_the_next_file_unless_it_is_global():
    line = "-ss 1 -y -i a -i b -c:v:0 copy -an o -c h264 -dec 0:0 - -nostats"
    command = parse(line.split())
    assert options_of(command.global_options) == [("-y", None), ("-nostats", None)]
    assert files_of(command.inputs) == [("a", [("-ss", "1")]), ("b", [])]
    assert files_of(command.outputs) == [("o", [("-c:v:0", "copy"), ("-an", None)]), ("-", [])]
    assert files_of(command.decoders) == [("0:0", [("-c", "h264")])]


def test_a_value_may_look_like_an_option():
    command = parse(["-i", "-y", "-metadata", "-i", "o"])
    assert files_of([*command.inputs, *command.outputs]) == [("-y", []), ("o", [("-metadata", "-i")])]


@pytest.mark.parametrize(
    ("line", "outputs"),
    [
        ("-autoscale 0 o", [("o", [("-noautoscale", None)])]),
        ("-autoscale 1 o", [("o", [("-autoscale", None)])]),
        ("-autoscale 2", [("2", [("-autoscale", None)])]),
        ("-noautoscale 0", [("0", [("-noautoscale", None)])]),
        ("-shortest 0", [("0", [("-shortest", None)])]),
    ],
)
def test_only_a_switch_that_is_on_by_default_takes_a_zero_or_one(line, outputs):
    assert files_of(parse(line.split()).outputs) == outputs


@pytest.mark.parametrize(
    ("line", "argument", "reason"),
    [
        ("-dec", "-dec", "value is missing"),
        ("-i a -t", "-t", "value is missing"),
        ("o -autoscale", "-autoscale", "no input or output follows"),
        ("-shortest -i a", "-shortest", "not an input option"),
        ("-re o", "-re", "not an output option"),
        ("-t:v 1 o", "-t:v", "takes no stream specifier"),
        ("-nomap o", "-nomap", ""),
        ("-c:v;x copy o", "'-c:v;x'", "not a known option"),
        ("-- o", "'--'", "./-name"),
    ],
)
def test_the_error_names_the_misplaced_or_malformed_option(line, argument, reason):
    with pytest.raises(ArgvNotAllowed) as raised:
        parse(line.split())
    assert raised.value.argument == argument
    assert reason in raised.value.reason


def test_a_command_line_may_reach_each_size_limit():
    check_elements(["a"] * ARGUMENTS_MAX)
    check_elements(["a" * ARGUMENT_CHARACTERS_MAX] * 4)


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (["a"] * (ARGUMENTS_MAX + 1), "5001 arguments: there are more than 5000"),
        (["a" * ARGUMENT_CHARACTERS_MAX] * 4 + ["a"], "the command line: it is longer"),
        (["a" * (ARGUMENT_CHARACTERS_MAX + 1)], "argument 1: it is longer"),
        (["a", "b\0"], "argument 2: it contains a NUL"),
        (["\ud800"], "argument 1: it is not valid Unicode"),
    ],
)
def test_arguments_that_no_program_could_receive_are_rejected(argv, message):
    with pytest.raises(ArgvNotAllowed, match=message):
        check_elements(argv)
