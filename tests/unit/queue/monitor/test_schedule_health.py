"""The findings of `rota doctor` about stored schedules."""

import pytest

from rota.queue.monitor.health import Level
from rota.queue.monitor.schedule_health import TroubledSchedules


@pytest.mark.parametrize(
    ("cause", "level", "finding", "advice"),
    [
        ("broken", Level.PROBLEM, "cannot be enqueued: bad {zone}", "Correct it with rota schedules set"),
        ("gone", Level.PROBLEM, "has the task mail, which no live worker declares", "see rota schedules list"),
        ("late", Level.WARNING, "has been waiting for a worker for over two minutes", "end the transaction"),
    ],
)
def test_each_cause_has_its_severity_and_advice(cause, level, finding, advice):
    check = TroubledSchedules(cause, "mail", 1, "", "daily", "bad {zone}").check()
    assert (check.about, check.level, check.words) == ("schedules", level, f"the schedule 'daily' {finding}")
    assert advice in check.advice


def test_one_schedule_is_named_with_its_tenant_and_the_others_are_counted():
    check = TroubledSchedules("late", "mail", 2, "acme", "daily", None).check()
    assert check.words.startswith("the schedule 'daily' of the tenant 'acme' (and 1 more) has been waiting")
