"""The conditions of `app.jobs` as a search filter. No mistake in them may select more jobs."""

from datetime import timedelta
from decimal import Decimal
from math import inf

import pytest

from rota.errors import SettingsError
from rota.queue.admin.actions import Action
from rota.queue.admin.conditions import ForeignTask, check_conditions, for_action
from rota.queue.job import Enqueued, State
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.new_job import NO_TENANT
from rota.queue.payloads.signatures import Signature
from tests.unit.queue.stored_job import A, B

FOREIGN = {
    "shop.add": ForeignTask("shop.add", ("shop.add", "mail"), Signature(layout="django")),
    "unserved": ForeignTask("unserved", (), Signature()),
}


def report(): ...


def check(**conditions):
    return check_conditions(
        conditions,
        identify=lambda task: FOREIGN.get(task, getattr(task, "__name__", task)),
        describe=lambda tasks: {"report": Signature()} if report in tasks else {},
    )


@pytest.mark.parametrize(
    ("conditions", "wanted"),
    [
        ({}, {}),
        ({"task": "mail"}, {"kinds": ("mail",)}),
        ({"task": [report, "mail", "report"]}, {"kinds": ("report", "mail")}),
        ({"state": "running"}, {"states": (State.LEASED,)}),
        ({"state": ["leased", State.FAILED]}, {"states": (State.LEASED, State.FAILED)}),
        ({"tenant": "acme"}, {"tenant": "acme"}),
        ({"tenant": NO_TENANT}, {"tenant": ""}),
        ({"queue": ("a", "b")}, {"queues": ("a", "b")}),
        ({"ids": Enqueued(A, True)}, {"ids": frozenset({A})}),
        ({"ids": [A, str(B)]}, {"ids": frozenset({A, B})}),
        ({"ids": []}, {"ids": frozenset()}),
    ],
)
def test_a_condition_takes_one_value_or_several(conditions, wanted):
    assert check(**conditions).wanted == SearchFilter(**wanted)


@pytest.mark.parametrize(
    ("value", "text", "passed_as"),
    [
        (7, "7", "number"),
        ("7", "7", "text"),
        (Decimal("9.90"), "9.90", "number"),
        (0, "0", "number"),
        (False, "false", None),
        ("null", "null", "text"),
        (A, str(A), "text"),
    ],
)
def test_a_value_keeps_whether_it_is_a_number_or_text(value, text, passed_as):
    expected = (PayloadMatch(("user",), text, passed_as=passed_as),)
    assert check(payload={"user": value}).wanted == SearchFilter(payload=expected)
    assert check(metadata={"user": value}).wanted == SearchFilter(metadata=expected)


def test_ages_are_seconds_and_stay_out_of_the_filter():
    checked = check(older_s=timedelta(minutes=2), newer_s=0, since_s=1.5)
    assert (checked.ages, checked.wanted) == ({"older_s": 120, "newer_s": 0, "since_s": 1.5}, SearchFilter())


def test_a_foreign_task_adds_its_kinds_and_its_signature():
    checked = check(task=["mail", "shop.add", report], payload={"x": 1})
    assert checked.wanted.kinds == ("mail", "shop.add", "report")
    django = FOREIGN["shop.add"].signature
    assert checked.wanted.signatures == {"report": Signature(), "shop.add": django, "mail": django}


@pytest.mark.parametrize(
    "conditions",
    [
        {"tenant": None},
        {"tenant": ""},
        {"task": []},
        {"task": None},
        {"state": ()},
        {"queue": ["a", ""]},
        {"ids": None},
        {"ids": [A, None]},
        {"payload": {}},
        {"metadata": {"user": None}},
        {"older_s": None},
    ],
)
def test_a_missing_value_is_an_error(conditions):
    with pytest.raises(SettingsError, match="Give a value, or leave the condition out"):
        check(**conditions)


@pytest.mark.parametrize(
    ("conditions", "message"),
    [
        ({"user_id": 7}, "no condition 'user_id'"),
        ({"tenant": 7}, "Invalid tenant=7"),
        ({"state": "broken"}, "Invalid state='broken'"),
        ({"queue": "Mail"}, "Invalid queue 'Mail'"),
        ({"task": "unserved"}, "no backend"),
        ({"payload": "user=7"}, "use a dict"),
        ({"payload": {"user": [7]}}, "one string, number or boolean"),
        *(({"since_s": age}, "Invalid since_s") for age in (-1, True, inf, "1h")),
    ],
)
def test_an_invalid_condition_is_named(conditions, message):
    with pytest.raises(SettingsError, match=message):
        check(**conditions)


@pytest.mark.parametrize(
    ("action", "conditions", "with_related", "states"),
    [
        (Action.RETRY, {"task": "mail"}, False, ["failed"]),
        (Action.RETRY, {"since_s": 60}, True, ["failed"]),
        (Action.RETRY, {"ids": [A]}, False, ["failed", "cancelled", "expired"]),
        (Action.RETRY, {"state": ["cancelled", "done"]}, False, ["cancelled", "done"]),
        (Action.CANCEL, {"older_s": 60}, False, ["queued", "leased"]),
        (Action.CANCEL, {"task": "mail"}, True, list(State)),
    ],
)
def test_the_states_that_an_action_selects(action, conditions, with_related, states):
    assert list(for_action(action, check(**conditions), with_related=with_related).wanted.states) == states


@pytest.mark.parametrize(
    ("conditions", "message"),
    [({}, "needs a condition"), ({"since_s": 5}, "Use newer_s"), ({"state": "done"}, "use queued, running")],
)
def test_an_action_on_all_jobs_or_on_none_is_refused(conditions, message):
    with pytest.raises(SettingsError, match=message):
        for_action(Action.CANCEL, check(**conditions), with_related=False)
