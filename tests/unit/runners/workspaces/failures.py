"""Reads the code with which a rule of a workspace op fails."""

import pytest

from rota.runners.failures import OpFailure


def code_of(function, *args):
    with pytest.raises(OpFailure) as raised:
        function(*args)
    return raised.value.error.code
