"""Finding the errors of sessions behind an exception."""

import pytest

from rota.errors import GatewayAway, NotNow, OpFailed, OpTimeout
from rota.interfaces.session_errors import is_bad_input, session_causes

BAD_INPUT = OpFailed("No such file.", code="invalid_path", retryable=False)
TIMEOUT = OpTimeout("No answer.")


def caused(error, cause):
    error.__cause__ = cause
    return error


def group(*errors):
    return ExceptionGroup("several", errors)


@pytest.mark.parametrize(
    ("error", "causes", "bad_input"),
    [
        (BAD_INPUT, {BAD_INPUT}, True),
        (TIMEOUT, {TIMEOUT}, False),
        (ValueError(), set(), False),
        (caused(ValueError(), caused(KeyError(), BAD_INPUT)), {BAD_INPUT}, True),
        (group(group(BAD_INPUT), caused(ValueError(), TIMEOUT)), {BAD_INPUT, TIMEOUT}, False),
        (group(ValueError(), BAD_INPUT), set(), False),
        (caused(NotNow("Later.", after_s=1), BAD_INPUT), set(), False),
    ],
)
def test_an_error_comes_from_sessions_only_if_it_has_no_other_cause(error, causes, bad_input):
    assert set(session_causes(error)) == causes
    assert is_bad_input(error) is bad_input


def test_an_error_that_occurred_while_handling_that_of_a_session_has_its_own_cause():
    error = ValueError()
    error.__context__ = BAD_INPUT
    assert session_causes(error) == []


def test_the_search_ends_at_the_first_error_of_a_session_even_if_it_requeues_the_job():
    away = caused(GatewayAway("No answer.", after_s=1), OSError())
    assert session_causes(away) == [away]


def test_each_error_is_visited_once():
    assert session_causes(group(BAD_INPUT, caused(ValueError(), BAD_INPUT))) == [BAD_INPUT]
    own_cause = ValueError()
    assert session_causes(caused(own_cause, own_cause)) == []
