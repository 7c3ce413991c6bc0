"""The decisions about a job whose task is not known, and about hidden fields. tests/conformance has the others."""

from functools import partial
from types import SimpleNamespace

import pytest

from rota.queue.monitor.fields import MISSING, FieldTests, FilterError, value_at
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.payloads.signatures import Field, Signature

LOGIN = Signature(Field(fields={"password": Field(aliases=("pwd",))}), "celery", positions=("password",))


def matches(payload, *, kinds=(), state="queued", place="worker"):
    wanted = SearchFilter(kinds=kinds, payload=(PayloadMatch.parse("user=ann"), PayloadMatch.parse("lang=en")))
    job = SimpleNamespace(id=1, kind="mail", state=state, place=place)
    return FieldTests(wanted, {}).matches(job, partial(value_at, payload), partial(value_at, {}))


@pytest.mark.parametrize(
    ("payload", "job", "expected"),
    [
        ({"user": "ann", "lang": "en"}, {}, True),
        ({"kwargs": {"user": "ann", "lang": "en"}}, {}, True),
        ({"user": "bob"}, {}, False),
        (["ann"], {}, False),
        ({"user": "ann"}, {"place": "runner"}, False),
        ({"user": "ann"}, {"state": "done"}, False),
        ({"args": ["bob", "en"]}, {"state": "done"}, False),
    ],
)
def test_a_job_of_an_unknown_task_is_decided_by_the_values_that_it_names(payload, job, expected):
    assert matches(payload, **job) is expected


@pytest.mark.parametrize(
    ("payload", "job"),
    [
        ({"user": "ann"}, {}),
        ({"user": "ann"}, {"state": "done", "kinds": ("mail",)}),
        ({"args": ["ann", "en"]}, {"state": "done"}),
    ],
)
def test_a_position_or_a_default_of_an_unknown_task_is_not_guessed(payload, job):
    with pytest.raises(FilterError, match="Start one of its workers"):
        matches(payload, **job)


@pytest.mark.parametrize("condition", ["password=x", "args.0=x"])
def test_a_position_does_not_test_a_hidden_field(condition):
    with pytest.raises(FilterError, match="hides this field"):
        FieldTests(SearchFilter(payload=(PayloadMatch.parse(condition),), hidden=("Password",)), {"login": LOGIN})


def test_an_alias_does_not_test_a_hidden_field():
    with pytest.raises(FilterError, match="hides this field"):
        FieldTests(
            SearchFilter(payload=(PayloadMatch.parse("pwd=x"),), hidden=("password",)), {"a": Signature(LOGIN.root)}
        )


def test_an_index_counts_from_either_end():
    assert [value_at({"a": [1, 2]}, ("a", key)) for key in ("0", "-1", "2", "x")] == [1, 2, MISSING, MISSING]
