"""The validation of the arguments and results of ops."""

import pytest

from rota.errors import ProtocolError
from rota.runners import ops
from rota.runners.frames import PAYLOAD_BYTES_MAX


def test_invalid_op_arguments_and_results_name_the_op() -> None:
    with pytest.raises(ProtocolError, match="no op 'teleport', only: stage, ffmpeg") as caught:
        ops.args_of("video.compile", "teleport", {})
    assert caught.value.code == "unsupported_op"
    with pytest.raises(ProtocolError, match="no op 'stat'"):
        ops.args_of("remotion.workspace-session", "stat", {})
    for args in ({}, {"path": "a", "maxBytes": PAYLOAD_BYTES_MAX + 1}, {"path": 7, "maxBytes": 1}):
        with pytest.raises(ProtocolError, match="arguments of read") as caught:
            ops.args_of("video.compile", "read", args)
        assert caught.value.code == "invalid_args"
    with pytest.raises(ProtocolError, match="result of stat"):
        ops.result_of("video.compile", "stat", {"exists": "yes"})


WORKSPACE = "remotion.workspace-session"
RENDER = {"compositionId": "Main", "putUrl": "-", "outputName": "out.mp4"}


@pytest.mark.parametrize("unset", [{}, {"args": None, "timeoutSec": None}])
def test_absent_or_null_fields_of_a_command_are_empty(unset):
    assert ops.args_of(WORKSPACE, "exec", {"command": "ls"} | unset) == ops.ExecArgs("ls", (), 0)
    assert ops.args_of(WORKSPACE, "render", RENDER | unset).args == ()


def test_given_fields_of_a_command_are_kept():
    assert ops.args_of(WORKSPACE, "exec", {"command": "ls", "args": ["-l"]}) == ops.ExecArgs("ls", ("-l",), 0)


@pytest.mark.parametrize(
    ("job_type", "op", "args", "code"),
    [
        (WORKSPACE, "deletePath", {"path": ""}, "invalid_path"),
        (WORKSPACE, "deletePath", {"path": "a" * 4097}, "invalid_path"),
        (WORKSPACE, "deletePath", {"path": 7}, "invalid_args"),
        (WORKSPACE, "render", RENDER | {"outputName": ""}, "invalid_path"),
        (WORKSPACE, "render", RENDER | {"putUrl": ""}, "invalid_args"),
        (WORKSPACE, "exec", {"command": "ls\n"}, "exec_not_allowed"),
        ("video.compile", "stat", {"path": ""}, "invalid_args"),
        ("from.the.future", "close", {}, "unsupported_op"),
    ],
)
def test_a_refused_text_of_a_workspace_op_gets_the_code_of_its_field(job_type, op, args, code):
    with pytest.raises(ProtocolError) as caught:
        ops.args_of(job_type, op, args)
    assert caught.value.code == code


@pytest.mark.parametrize(
    ("reported", "truncated"),
    [
        ({}, (False, False)),
        ({"truncated": True}, (True, True)),
        ({"truncated": True, "stdoutTruncated": True}, (True, False)),
        ({"truncated": True, "stderrTruncated": True}, (False, True)),
    ],
)
def test_both_streams_count_as_truncated_if_the_runner_names_neither(reported, truncated):
    result = ops.result_of(WORKSPACE, "exec", {"exitCode": 0, "stdout": "", "stderr": "", "durationMs": 1} | reported)
    assert (result.stdout_truncated, result.stderr_truncated) == truncated
