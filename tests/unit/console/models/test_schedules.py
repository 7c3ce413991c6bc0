"""Stored schedules, as the console shows them."""

import pytest

from rota.console.models.schedules import stored_schedule
from rota.queue.job import State
from rota.queue.schedules import LastRun, ScheduleRow
from tests.unit.console.models.rows import NOW, ago


def row(**changes):
    fields = {
        "tenant": "",
        "name": "digest",
        "kind": "mail",
        "payload": '{"to": "ann"}',
        "metadata": "{}",
        "every_s": 3600,
    }
    times = {"created_at": NOW, "timing_set_at": NOW, "replaced_timings": ()}
    return ScheduleRow(**dict.fromkeys(ScheduleRow.__struct_fields__) | fields | times | changes)


def test_the_payload_is_shown_only_if_it_is_passed():
    assert stored_schedule(row(), None).payload is None
    assert stored_schedule(row(), None, payload='{"to": "(hidden 1)"}').payload == '{"to": "(hidden 1)"}'


def test_a_schedule_has_its_timing_in_words_and_a_null_tenant_for_the_deployment():
    shown = stored_schedule(row(due_at=ago(-60)), None)
    assert (shown.schedule_in_words, shown.next_run_at, shown.tenant) == ("Every hour", ago(-60), None)


@pytest.mark.parametrize(
    "changes",
    [{"every_s": 0}, {"every_s": None, "cron": "daily"}, {"every_s": None, "cron": "0 0 * * *", "tz": "Mars/Olympus"}],
)
def test_a_timing_that_sql_has_broken_is_shown_as_invalid(changes):
    shown = stored_schedule(row(**changes), None)
    assert (shown.schedule_in_words, shown.next_run_at) == ("Invalid", None)


@pytest.mark.parametrize(("last", "state"), [(None, None), (LastRun(State.FAILED, NOW), State.FAILED)])
def test_the_last_state_is_that_of_the_last_run(last, state):
    assert stored_schedule(row(), last).last_state is state
