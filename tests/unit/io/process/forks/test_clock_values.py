"""Names that an import makes from the time are found, even if the clock is changed meanwhile."""

import time
from types import ModuleType

import pytest

from rota.io.process.forks import clock_values

BEGAN_AT = 1_800_000_000


@pytest.mark.parametrize("shift_s", [2, -3600, 10**9])
def test_only_a_name_with_the_time_is_found(shift_s, monkeypatch):
    def found(value):
        module = ModuleType("shop")
        module.folder = value
        return clock_values.find([module], since=BEGAN_AT)

    monkeypatch.setattr(time, "time", lambda: BEGAN_AT + shift_s)
    assert found("") is None
    assert found(f"run-{BEGAN_AT}") == found(f"run-{time.time()}") == "shop.folder"
