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
