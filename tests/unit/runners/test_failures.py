"""The exception that carries an op's failure."""

import msgspec

from rota.runners.failures import FatalOpError, OpFailure


def test_a_failure_is_neither_retryable_nor_fatal_by_default():
    failure = OpFailure("invalid_path", "No such file.")
    assert (str(failure), failure.error.code, failure.error.retryable) == ("No such file.", "invalid_path", False)
    assert not isinstance(failure.error, FatalOpError)


def test_a_fatal_error_is_recognisable_on_the_runner_and_sent_like_any_other():
    error = OpFailure("disk_full", "No space.", retryable=True, fatal=True, content_md5="digest").error
    assert isinstance(error, FatalOpError)
    sent = {"code": "disk_full", "message": "No space.", "retryable": True, "contentMd5": "digest"}
    assert msgspec.to_builtins(error) == sent
