"""Which rollbacks the failure of a step has caused."""

import pytest

from rota.steps.rollbacks import Rollbacks


def wrapped(error):
    outer = RuntimeError()
    outer.__context__ = ExceptionGroup("", [error])
    return outer


@pytest.mark.parametrize(
    ("is_explicit", "calls", "is_caused"),
    [
        (True, [], True),
        (True, [([], None)], True),
        (True, [(["book"], None)], False),
        (False, [], False),
        (False, [([], None)], False),
        (False, [([], KeyError())], False),
        (False, [([], PermissionError())], True),
        (False, [([], wrapped(PermissionError()))], True),
        (False, [(["book"], PermissionError())], False),
        (False, [(["book"], PermissionError()), ([], PermissionError())], True),
    ],
)
def test_a_failure_explains_a_rollback_only_until_it_is_handled(is_explicit, calls, is_caused):
    rollbacks = Rollbacks()
    rollbacks.note_failure(PermissionError, {"book": is_explicit})
    for held, handled in calls:
        rollbacks.note_call(held, handled, is_alone=True)
    assert rollbacks.is_caused("book") is is_caused
    assert not rollbacks.is_caused("lost before the failure")
