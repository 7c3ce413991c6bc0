"""The pure rules of `rota transfer`."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from rota.contrib.celery.transfer import rules
from rota.contrib.celery.transfer.rules import CannotMove, Entry

NOW = datetime(2030, 1, 1, tzinfo=UTC)
PAST, SOON, LATE = (NOW + timedelta(days=days) for days in (-1, 1, 30))
LOW, HIGH = "lowest_first", "highest_first"


def entry(body=b"[[], {}, {}]", content_type="application/json", properties=None, **headers):
    return Entry(body, content_type, "utf-8", headers, properties or {})


def text(time):
    return time and time.isoformat()


@pytest.mark.parametrize(
    ("eta", "run_after", "expected"),
    [
        (None, PAST, None),
        (None, LATE, LATE),
        (SOON, LATE, LATE),
        (SOON, NOW, None),
        (PAST, NOW, PAST),
        (SOON, None, SOON),
    ],
)
def test_a_task_is_due_when_its_job_is(eta, run_after, expected):
    task = entry(task="work", id="1", eta=text(eta))
    assert rules.with_times_of_job(task, run_after=run_after, expires_at=None, now=NOW).headers["eta"] == text(expected)


@pytest.mark.parametrize(("retries", "expected"), [(0, None), (1, PAST)])
def test_a_manual_retry_removes_only_the_deadline_of_a_first_run(retries, expected):
    task = entry(task="work", id="1", expires=text(PAST), retries=retries, properties={"expiration": "0"})
    moved = rules.with_times_of_job(task, run_after=NOW, expires_at=None, now=NOW)
    assert (moved.headers["expires"], "expiration" in moved.properties) == (text(expected), bool(retries))


def test_a_plain_message_keeps_its_deadline_and_stays_if_it_is_delayed_or_expired():
    moved = rules.with_times_of_job(entry(), run_after=NOW, expires_at=SOON, now=NOW)
    assert moved.properties == {"expiration": "86400000"}
    for run_after, expires_at in ((SOON, None), (PAST, PAST)):
        with pytest.raises(CannotMove):
            rules.with_times_of_job(entry(), run_after=run_after, expires_at=expires_at, now=NOW)


@pytest.mark.parametrize(
    ("priority", "sent", "orders", "expected"),
    [
        (7, 0, (HIGH, LOW), 7),
        (-3, 3, (LOW, LOW), 3),
        (-3, 3, (HIGH, LOW), 3),
        (-8, 3, (LOW, LOW), 8),
        (3, 3, (LOW, LOW), -3),
        (0, 3, (None, LOW), 3),
    ],
)
def test_a_changed_priority_replaces_the_one_that_was_sent(priority, sent, orders, expected):
    assert rules.priority_of_job(priority, sent=sent, orders=orders) == expected


@pytest.mark.parametrize(
    ("key", "queues"),
    [
        ("shop", ["shop"]),
        ("shop:3", ["shop", "shop:3"]),
        ("shop:42", ["shop:42"]),
        ("shop:0", ["shop:0"]),
        (":3", [":3"]),
    ],
)
def test_only_a_possible_priority_is_taken_from_the_name_of_a_list(key, queues):
    assert rules.queues_of_list(key, ":", [0, 3, 6, 9]) == queues


def test_earlier_evidence_decides_and_an_ambiguous_queue_is_refused():
    assert rules.narrowed({"Mail", "mail", "MAIL"}, ["other"], ["Mail", "mail"], ["Mail"], ["mail"]) == ["Mail"]
    with pytest.raises(CannotMove, match="Mail or mail"):
        rules.only_queue(rules.narrowed({"Mail", "mail"}, ["other"]))


def test_a_task_of_protocol_1_is_converted():
    body = {"task": "work", "id": "1", "args": [1], "eta": text(SOON), "taskset": "g", "callbacks": [{"task": "next"}]}
    task = rules.in_protocol_2(entry(json.dumps(body).encode(), tenant="a"), ())
    assert [task.headers[name] for name in ("task", "id", "eta", "group", "tenant")] == [
        "work",
        "1",
        text(SOON),
        "g",
        "a",
    ]
    args, kwargs, embedded = json.loads(task.body)
    assert (args, kwargs, embedded["callbacks"]) == ([1], {}, [{"task": "next"}])


@pytest.mark.parametrize("body", [b'{"task": "wash up", "id": 3}', b"{", b'{"a":' * 200_000, b"[1]"], ids=range(4))
def test_other_messages_are_not_converted(body):
    plain = entry(body)
    assert rules.in_protocol_2(plain, ()) is plain
    rules.check_for_rota(plain, ())


def test_a_pickle_is_loaded_only_if_the_app_accepts_it():
    pickled = entry(b"}.", "application/x-python-serialize", {"reply_to": "", "correlation_id": "1"})
    with pytest.raises(CannotMove, match="protocol 1"):
        rules.check_for_rota(rules.in_protocol_2(pickled, ()), ())
    rules.check_for_rota(pickled, ["application/x-python-serialize"])
