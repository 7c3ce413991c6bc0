"""An exception of a child process prints in its parent as it did in the child."""

import pickle
import threading
import traceback

import pytest

from rota.io.logs.remote_errors import RemoteError


class BuildsItsMessage(Exception):
    def __init__(self, order):
        super().__init__(f"order {order} is unpaid")


class NeedsTwoArguments(Exception):
    def __init__(self, order, reason):
        super().__init__(f"{order}: {reason}")


def printed(error):
    """Returns a traceback without the markers under its lines."""
    return [line for line in "".join(traceback.format_exception(error)).splitlines() if line.strip(" ^~")]


@pytest.mark.parametrize(
    "error", [KeyError("k"), BuildsItsMessage(7), NeedsTwoArguments(7, "late"), ValueError(threading.Lock())]
)
def test_a_rebuilt_exception_has_the_same_traceback(error):
    def fail():
        try:
            int("x")
        except ValueError:
            raise error  # noqa: B904 - the implicit context is what is tested

    with pytest.raises(type(error)):
        fail()
    assert printed(pickle.loads(pickle.dumps(RemoteError.of(error, error.__traceback__))).rebuilt()) == printed(error)


def test_an_exception_that_survives_pickling_keeps_its_class():
    rebuilt = RemoteError.of(FileNotFoundError(2, "No such file"), None).rebuilt()
    assert (type(rebuilt), rebuilt.errno) == (FileNotFoundError, 2)
