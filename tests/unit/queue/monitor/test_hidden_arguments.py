"""A filter confirms no guess of a positional argument that the console hides."""

from types import SimpleNamespace

import pytest

from rota.queue.monitor.fields import FieldTests, FilterError, value_at
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.payloads.signatures import Field, Signature

LOGIN = Signature(Field(fields={"user": Field(), "pin": Field()}), "django", positions=("user", "pin"))


def matches(condition, *, kind="login", kinds=("login",)):
    wanted = SearchFilter(kinds=kinds, payload=(PayloadMatch.parse(condition),), hidden=("pin",))
    job = SimpleNamespace(id=1, kind=kind, place="worker", state="failed")
    return FieldTests(wanted, {"login": LOGIN}).matches(job, lambda path: value_at({"args": ["ann", 7]}, path), None)


@pytest.mark.parametrize("condition", ["args.1=7", "args.-1=7", 'args=["ann", 7]', "argsrepr=x", "kwargsrepr=x"])
def test_a_hidden_position_cannot_be_searched(condition):
    with pytest.raises(FilterError, match="hides this field"):
        matches(condition)


def test_a_position_with_another_name_can_be_searched():
    assert matches("args.0=ann") and matches("user=ann")


@pytest.mark.parametrize("guess", [7, 8])
def test_an_undeclared_task_answers_a_right_and_a_wrong_guess_alike(guess):
    with pytest.raises(FilterError, match="no worker has declared"):
        matches(f"user={guess}", kind="removed", kinds=())
