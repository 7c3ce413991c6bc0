"""The optional fields in the arguments and results of workspace ops."""

import pytest

from rota.runners import ops
from rota.runners.codes import JobType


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
