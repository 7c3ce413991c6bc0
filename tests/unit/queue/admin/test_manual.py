"""The jobs, payloads and limits that a person may enter by hand."""

import inspect
from dataclasses import dataclass
from typing import Any

import pytest

from rota.errors import EnqueueError, PayloadError, SettingsError
from rota.queue.admin.manual import NumbersTooLarge, check_kind, check_limits, is_ordinary, payload_text
from rota.queue.limits import FLEET_LIMIT_MAX, Override, Rate
from rota.worker.handlers.task_arguments import Arguments
from tests.unit.queue.stored_job import job_row


@dataclass
class Order:
    number: int


def test_built_in_and_scheduled_tasks_cannot_be_enqueued():
    check_kind("mail", passes=["sync"])
    with pytest.raises(EnqueueError, match="Rota's own"):
        check_kind("rota.webhook", passes=[])
    with pytest.raises(EnqueueError, match="To start it, use the button"):
        check_kind("sync", passes=["sync"], run_now="the button")


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"dedupe_key": "mail"}, True),
        ({"place": "runner"}, False),
        ({"kind": "rota.webhook"}, False),
        ({"dedupe_key": "pass:mail"}, False),
    ],
)
def test_only_the_applications_own_jobs_are_ordinary(fields, expected):
    assert is_ordinary(job_row(**fields)) is expected


@pytest.mark.parametrize("limits", [Override(), Override(1, 1, Rate(1)), Override(FLEET_LIMIT_MAX, FLEET_LIMIT_MAX)])
def test_limits_within_their_range_can_be_set_except_for_a_built_in_task(limits):
    check_limits("mail", limits)
    with pytest.raises(SettingsError, match="Rota's own"):
        check_limits("rota.webhook", limits)


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        (Override(worker=0), "has limit=0"),
        (Override(worker=FLEET_LIMIT_MAX + 1), "has limit=100001"),
        (Override(fleet=0), "has fleet_limit=0"),
        (Override(rate=Rate(0)), "has a rate of 0"),
    ],
)
def test_a_limit_outside_its_range_is_named(limits, message):
    with pytest.raises(SettingsError, match=f"The override of mail {message}"):
        check_limits("mail", limits)


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("7", "7"),
        ("1.10", "1.10"),
        ("0.12345678901234567890123", "0.12345678901234567890123"),
        ("2.00", "2.00"),
        ("1e3", "1000.0"),
        ("1.5E-3", "0.0015"),
        ("0e-300", "0.0"),
    ],
)
def test_numbers_keep_their_digits_and_lose_their_exponents(typed, stored):
    assert payload_text(f'{{ "n": {typed} }}'.encode(), Any) == f'{{"n":{stored}}}'


@pytest.mark.parametrize(
    ("typed", "message"),
    [
        (b"{", "cannot be read"),
        (b'{"a": 1, "a": 2}', "appears more than once"),
        (b'{"id": 9007199254740993.0}', "would be rounded"),
        (b'{"a": "\\u0000"}', "U.0000"),
    ],
)
def test_a_payload_that_cannot_be_stored_as_typed_is_refused(typed, message):
    with pytest.raises(PayloadError, match=message):
        payload_text(typed, Any)


def test_numbers_count_with_the_size_that_they_have_when_written_out():
    assert payload_text(b"[1e3,1e3]", Any, numbers_bytes_max=12) == "[1000.0,1000.0]"
    with pytest.raises(NumbersTooLarge):
        payload_text(b"[1e3,1e3]", Any, numbers_bytes_max=11)


def test_a_payload_must_fit_the_type_of_the_task():
    assert payload_text(b'{"number": 7}', Order) == '{"number":7}'
    with pytest.raises(PayloadError) as caught:
        payload_text(b'{"number": "7"}', Order)
    assert caught.value.path == "$.number"


def test_a_key_that_the_declared_class_lacks_is_refused():
    def ship(orders: list[Order]): ...

    of_task = Arguments(ship, inspect.signature(ship), kind="ship")
    for payload_type in (dict[str, list[Order]], of_task):
        assert payload_text(b'{"orders":[{"number":1}]}', payload_type) == '{"orders":[{"number":1}]}'
        with pytest.raises(PayloadError, match="is not a field of the declared class") as refused:
            payload_text(b'{"orders":[{"number":1,"nmber":2}]}', payload_type)
        assert refused.value.path == "$.orders[0].nmber"
