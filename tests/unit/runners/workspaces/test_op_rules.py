"""The pure rules of workspace ops: the allowlist, host paths, and the output of commands."""

import pytest

from rota.runners import ops
from rota.runners.codes import JobType
from rota.runners.failures import OpFailure
from rota.runners.workspaces.allowlist import exec_argv, render_argv
from rota.runners.workspaces.command_output import CommandOutput
from rota.runners.workspaces.job_spec import Template, template_of
from rota.runners.workspaces.paths import workspace_path


def code_of(function, *args):
    with pytest.raises(OpFailure) as raised:
        function(*args)
    return raised.value.error.code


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


def test_a_canonical_path_is_accepted_again():
    assert workspace_path(workspace_path("./-a//b")) == "-a/b"
    assert code_of(workspace_path, "./~/a") == "invalid_path"


def test_a_spec_without_a_template_asks_for_any_version_of_the_default():
    for spec in ({}, {"template": None}, {"template": {}}, {"template": {"name": "", "version": ""}}):
        assert template_of(spec) == Template(name="canvas")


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


@pytest.mark.parametrize("empty", [{}, {"args": None, "timeoutSec": None}])
def test_an_empty_list_or_a_zero_timeout_may_be_absent_or_null(empty):
    assert ops.args_of(JobType.REMOTION, "exec", {"command": "npm"} | empty) == ops.ExecArgs("npm", (), 0)
    render = {"compositionId": "Main", "putUrl": "https://objects.invalid/1", "outputName": "a.mp4"}
    assert ops.args_of(JobType.REMOTION, "render", render | empty).args == ()


@pytest.mark.parametrize(
    ("flags", "streams"),
    [
        ({"truncated": False}, (False, False)),
        ({"truncated": True}, (True, True)),
        ({"truncated": True, "stderrTruncated": True}, (False, True)),
    ],
)
def test_a_single_truncated_flag_counts_for_both_streams(flags, streams):
    result = ops.result_of(
        JobType.REMOTION, "exec", {"exitCode": 0, "stdout": "", "stderr": "", "durationMs": 1} | flags
    )
    assert (result.stdout_truncated, result.stderr_truncated) == streams
