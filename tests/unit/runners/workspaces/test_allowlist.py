"""The commands that `exec` and `render` may run."""

import pytest

from rota.runners.workspaces.allowlist import ARGUMENTS_BYTES_MAX, exec_argv, render_argv
from tests.unit.runners.workspaces.failures import code_of


@pytest.mark.parametrize(
    "line",
    [
        *(f"npm run {script}" for script in ("build", "render", "typecheck", "compositions", "lint")),
        "npx remotion compositions",
        "npx remotion still Main a.png",
        "npx remotion render Main out/a.mp4 --crf 20",
    ],
)
def test_the_commands_of_the_allowlist_run_unchanged(line):
    command, *args = line.split()
    assert exec_argv(command, args) == (command, *args)


@pytest.mark.parametrize(
    "argv",
    [
        ["npm"], ["npm", "run"], ["npm", "run", "build;id"], ["npm", "run", "build", "--", "--x"], ["npm", "install"],
        ["npm", "run", "prebuild"], ["NPM", "run", "build"], ["/usr/bin/npm", "run", "build"], ["npm run build"],
        ["npx", "remotion"], ["npx", "remotion", "upgrade"], ["npx", "-y", "remotion", "render"], [""],
        ["npx", "remotion@4", "render"], ["npm", "run", "build", ""],
    ],
)  # fmt: skip
def test_every_other_command_is_refused(argv):
    assert code_of(exec_argv, argv[0], argv[1:]) == "exec_not_allowed"


@pytest.mark.parametrize(
    "word",
    [
        "/etc/x", "--out=/x", "../x", "a/../../x", "..", "--out=..\\x", "C:\\x", "--out=c:/x", "~/x", "~", "~root/x",
        "\\\\host\\share", "-o/x", "-o../x", "--env=A=/x", "--list=a,/x", "file:///x", "$HOME/x", "%APPDATA%\\x", " /x",
    ],
)  # fmt: skip
def test_an_argument_that_looks_like_a_host_path_is_refused(word):
    assert code_of(exec_argv, "npx", ["remotion", "render", word]) == "invalid_path"
    assert code_of(render_argv, "Main", "a.mp4", [word]) == "invalid_path"
    assert code_of(render_argv, word, "a.mp4", []) == "invalid_path"


@pytest.mark.parametrize(
    "word",
    [
        '--props={"title":"a/b: c"}',
        '{"src": "/logo.png", "next": "a=/b"}',
        "--props=./props.json",
        "--frames=0-9",
        "--title=Wait...",
        "--title=~5 minutes",
        "--scale=1/2",
        "src/[id].tsx",
        "--title=A: b",
        "",
        "-q",
    ],
)
def test_ordinary_arguments_pass(word):
    assert render_argv("Main", "./out//a.mp4", [word]) == ("npm", "run", "render", "--", "Main", "out/a.mp4", word)


def test_a_render_cannot_pass_flags_in_place_of_names_or_what_no_program_can_receive():
    assert render_argv("Main", "-a.mp4", [])[-1] == "./-a.mp4"
    for composition, args in [
        ("--help", []),
        ("", []),
        ("Main", ["a\0"]),
        ("Main", ["\ud800"]),
        ("Main", ["é" * 60_000]),
    ]:
        assert code_of(render_argv, composition, "a.mp4", args) == "invalid_args"


def test_each_argument_counts_with_its_separator_towards_the_size_limit():
    words = ["a", "b" * (ARGUMENTS_BYTES_MAX - 3)]
    assert exec_argv("npx", ["remotion", "still", *words]) == ("npx", "remotion", "still", *words)
    assert code_of(exec_argv, "npx", ["remotion", "still", *words, ""]) == "invalid_args"
