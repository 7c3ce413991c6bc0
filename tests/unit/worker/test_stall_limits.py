"""How long a task may stay silent, by the settings that a program gives."""

import copy
from dataclasses import asdict, replace
from types import SimpleNamespace

import msgspec
import pytest

from rota import settings
from rota.settings.fields import is_set
from rota.worker.completions.time_limit import default_quiet_s
from rota.worker.handlers.handler import CANNOT_REPORT, IS_TASK

DAY_S = 86_400


@pytest.mark.parametrize(
    ("given", "task_s", "django_s"),
    [
        ({}, DAY_S, 365 * DAY_S),
        ({"lease_s": 300.0}, 0, 365 * DAY_S),
        ({"lease_s": 60.0, "task_stall_s": 86_400.0}, DAY_S, DAY_S),
        ({"task_stall_s": 5.0}, 5, 5),
    ],
)
def test_a_setting_that_is_given_applies_even_at_its_default_value(given, task_s, django_s, tmp_path):
    functions = [SimpleNamespace(**dict.fromkeys(marks)) for marks in ([], [IS_TASK], [IS_TASK, CANNOT_REPORT])]
    environ = {f"ROTA_{name.upper()}": str(value) for name, value in given.items()}
    for made in (settings.Settings(**given), settings.load(environ=environ, folder=tmp_path)):
        assert [default_quiet_s(function, made) for function in functions] == [0, task_s, django_s]


@pytest.mark.parametrize(("name", "default"), [("lease_s", 300.0), ("task_stall_s", 86_400.0)])
def test_a_setting_that_is_not_given_reads_as_a_plain_float_and_stays_unset_in_copies(name, default):
    made = settings.Settings()
    assert msgspec.json.encode(getattr(made, name)) == str(default).encode()
    for same in (replace(made, max_tries=2), copy.copy(made), copy.deepcopy(made), settings.Settings(**asdict(made))):
        assert not is_set(getattr(same, name))
    assert is_set(getattr(replace(made, **{name: default}), name))
