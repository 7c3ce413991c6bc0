"""The files that a service may declare, and the pipe that carries each of them."""

import re

import pytest

from rota.errors import ArgumentsError
from rota.slots.messages import Work
from rota.slots.server.files import FILES_MAX, Files, Routes, file_names

ONE = Files(("in",), ("out",))
TWO = Files(("a", "b"), ("x", "y"))
FOLDER = Files(outputs=("out/",))
BOTH_INPUTS = {"a": "pipe-a", "b": "pipe-b"}


def test_without_files_the_pipes_are_the_commands_streams():
    assert Files().routes(Work(stdin="up", stdout="down")) == Routes("up", "down")


def test_sole_files_take_the_place_of_stdin_and_stdout():
    routes = ONE.routes(Work(stdin="up", stdout="down"))
    assert routes == Routes(inputs={"in": "up"}, outputs={"out": "down"}, as_stdout="out")


def test_named_files_leave_the_streams_to_the_command():
    pipes = {"stdin": "up", "stdout": "down", "inputs": {"in": "pipe-in"}, "outputs": {"out": "pipe-out"}}
    assert ONE.routes(Work(**pipes)) == Routes(**pipes)


@pytest.mark.parametrize("outputs", [{}, {"y": "pipe-y"}])
def test_a_caller_need_not_receive_every_output(outputs):
    assert TWO.routes(Work(inputs=BOTH_INPUTS, outputs=outputs)) == Routes(inputs=BOTH_INPUTS, outputs=outputs)


def test_each_declared_folder_is_created_even_if_the_caller_does_not_want_it():
    files = Files(outputs=("pages/*.png", "pages/*.txt", "logs/", "*.pdf", "report"))
    routes = files.routes(Work(outputs={"logs/": "pipe"}, folders=True))
    assert (sorted(routes.folders), routes.outputs) == (["logs", "pages"], {"logs/": "pipe"})


@pytest.mark.parametrize(
    ("files", "work", "message"),
    [
        (ONE, Work(), "The input file 'in' is missing: send it as the call's input."),
        (TWO, Work(stdin="up"), "The input file 'a' is missing: send each of a, b by name."),
        (TWO, Work(inputs={"a": "pipe"}, stdin="up"), "The input file 'b' is missing"),
        (ONE, Work(inputs={"../in": "pipe"}), "The service has no input file '../in': it declares in."),
        (TWO, Work(inputs=BOTH_INPUTS, outputs={"a": "pipe"}), "The service has no output file 'a': it declares x, y."),
        (Files(), Work(outputs={"a": "pipe"}), "The service has no output file 'a': it declares none."),
        (TWO, Work(inputs=BOTH_INPUTS, stdout="down"), "The service writes x, y: name the output files to receive."),
    ],
)
def test_a_call_with_the_wrong_files_is_refused(files, work, message):
    with pytest.raises(ArgumentsError, match=re.escape(message)):
        files.routes(work)


@pytest.mark.parametrize("work", [Work(outputs={"out/": "pipe"}), Work(stdout="pipe", folders=True)])
def test_a_client_that_expects_one_file_is_refused(work):
    with pytest.raises(ArgumentsError, match="has many files"):
        FOLDER.routes(work)


@pytest.mark.parametrize(
    ("output", "selected"),
    [
        ("pages/", ["1.png", "2.PNG", ".3.png", "in.png"]),
        ("pages/*.png", ["1.png", "in.png"]),
        ("*.png", ["1.png"]),
        (".*", [".3.png"]),
    ],
)
def test_a_pattern_skips_hidden_files_and_the_inputs_but_a_folder_takes_everything(output, selected):
    routes = Routes(inputs={"in.png": "pipe"})
    assert [entry for entry in ("1.png", "2.PNG", ".3.png", "in.png") if routes.selects(output, entry)] == selected


def test_a_declaration_is_one_name_or_a_list_of_limited_length():
    assert file_names("in.pdf") == ("in.pdf",)
    names = [f"_{number}".ljust(100, "-") for number in range(FILES_MAX)]
    assert file_names(names) == tuple(names)
    with pytest.raises(ValueError, match="expected a list of at most 32 file names"):
        file_names([*names, "more"])


@pytest.mark.parametrize("name", ["pages/", "page-*.png", "pages/*.png"])
def test_folders_and_patterns_are_accepted_only_where_they_are_allowed(name):
    assert file_names([name], folders=True) == (name,)
    with pytest.raises(ValueError, match=r"is not a plain file name: .* a dot or dash$"):
        file_names([name])


@pytest.mark.parametrize("name", [".hidden", "a" * 101, "a\n", "a/b", "../*", "a/b/", 7])
def test_where_folders_are_allowed_the_error_shows_how_to_write_them(name):
    with pytest.raises(ValueError, match=r"is not a plain file name: .*; a folder or pattern is written as"):
        file_names([name], folders=True)
