"""The limits on one run's log, and the computation of overlap between runs."""

import json
from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.arguments.mistakes import Mistake
from rota.queue.history.tries import (
    DROPPED,
    EVENT_BYTES_MAX,
    FIELDS_BYTES_MAX,
    FULL,
    LOG_BYTES_MAX,
    LOG_LINES_MAX,
    JobLog,
    LogEntry,
    StoredLogEntry,
    TryEnd,
    overlap_s,
    without_repeated_warnings,
)

LEASE = Lease(JobId(UUID(int=1)), 3)
START = datetime(2026, 1, 1, tzinfo=UTC)


def at(seconds: float) -> datetime:
    return START + timedelta(seconds=seconds)


def test_lines_are_numbered_and_keep_their_lease() -> None:
    log = JobLog(LEASE)
    assert log.record("info", "began", {"file": "a.mp4"}, now=7.5) == LogEntry(
        LEASE, 1, 7.5, "info", "began", '{"file":"a.mp4"}'
    )
    assert log.record("warning", "odd", {}, now=8.0) == LogEntry(LEASE, 2, 8.0, "warning", "odd", None)
    assert log.close(now=9.0) is None


def test_records_over_the_limit_are_dropped_and_counted() -> None:
    log = JobLog(LEASE)
    lines = [log.record("info", str(number), {}, now=0.0) for number in range(LOG_LINES_MAX + 10)]
    kept = [line for line in lines if line is not None]
    assert [line.event for line in kept[-2:]] == [str(LOG_LINES_MAX - 3), FULL]
    last = log.close(now=1.0)
    assert last is not None
    assert (last.number, last.event, last.level) == (LOG_LINES_MAX, DROPPED, "warning")
    assert json.loads(last.fields or "") == {"dropped": 12}


def test_log_size_is_limited_in_bytes() -> None:
    log = JobLog(LEASE)
    kept = [log.record("info", "x" * EVENT_BYTES_MAX, {}, now=0.0) for _ in range(300)]
    assert sum(len(line.event) for line in kept if line is not None) <= LOG_BYTES_MAX + len(FULL)
    assert log.dropped > 0


def test_long_event_is_truncated_at_a_character_boundary() -> None:
    line = JobLog(LEASE).record("info", "😀" * 2000, {}, now=0.0)
    assert line is not None and line.event.endswith("😀…")
    assert len(line.event.encode()) <= EVENT_BYTES_MAX


@pytest.mark.parametrize(
    ("fields", "shown"),
    [
        ({"a": float("nan"), "b": "c\0d"}, {"a": "nan", "b": "c�d"}),
        ({"odd": object}, {"odd": "<class 'object'>"}),
        ({"\ud800": 1}, {"?": "1"}),
        ({"n": 2**70}, {"n": str(2**70)}),
    ],
)
def test_unstorable_field_is_converted_to_text(fields: dict[str, object], shown: dict[str, object]) -> None:
    line = JobLog(LEASE).record("info", "said", fields, now=0.0)
    assert line is not None and json.loads(line.fields or "") in (shown, fields)


@given(st.dictionaries(st.text(), st.text() | st.integers() | st.floats() | st.none(), max_size=5))
def test_any_fields_can_be_stored(fields: dict[str, object]) -> None:
    line = JobLog(LEASE).record("info", "said", fields, now=0.0)
    assert line is not None
    if fields:
        text = line.fields or ""
        json.loads(text)
        assert "\\u0000" not in text and "\0" not in text


def test_large_fields_are_truncated() -> None:
    line = JobLog(LEASE).record("info", "said", {f"k{n}": "😀" * 5000 for n in range(200)}, now=0.0)
    assert line is not None and len((line.fields or "").encode()) < 2 * FIELDS_BYTES_MAX


def test_the_record_that_exceeds_the_bytes_of_events_and_fields_is_replaced_by_a_warning():
    log = JobLog(LEASE)
    for _ in range(LOG_BYTES_MAX // 1024 - 1):
        log.record("info", "é" * 512, {}, now=0.0)
    fields = {"a": "x" * 1014}  # 1,022 bytes of JSON
    assert log.record("info", "é", fields, now=0.0).event == "é"
    assert log.record("info", "x", {}, now=1.0) == LogEntry(LEASE, 257, 1.0, "warning", FULL, None)
    assert log.record("info", "", {}, now=2.0) is None
    assert log.close(now=3.0) == LogEntry(LEASE, 258, 3.0, "warning", DROPPED, '{"dropped":2}')


def stored_fields(fields):
    return json.loads(JobLog(LEASE).record("info", "said", fields, now=0.0).fields)


@pytest.mark.parametrize(("count", "share"), [(1, 2048), (8, 256), (200, 20)])
def test_the_first_hundred_of_too_large_fields_share_a_quarter_of_the_space(count, share):
    stored = stored_fields({f"k{number}": "x" * FIELDS_BYTES_MAX for number in range(count)})
    assert stored == {f"k{number}": "x" * (share - 3) + "…" for number in range(min(count, 100))}


def test_the_long_name_of_an_unstorable_field_is_cut():
    assert stored_fields({"k" * 81: object}) == {"k" * 77 + "…": "<class 'object'>"}


MISTAKE = Mistake.RESULT_CHANGES.value


def test_a_full_log_still_stores_a_warning_about_a_mistake():
    log = JobLog(LEASE, lines=LOG_LINES_MAX, dropped=1)
    stored = log.record("warning", MISTAKE, {"reason": "a"}, now=2.0)
    assert stored == LogEntry(LEASE, LOG_LINES_MAX + 1, 2.0, "warning", MISTAKE, '{"reason":"a"}')


def warning(number, reason, *, lease=LEASE, event=MISTAKE):
    return LogEntry(lease, number, 0.0, "warning", event, reason and json.dumps({"reason": reason}))


def test_a_job_stores_each_warning_about_a_mistake_once():
    stored = [StoredLogEntry(LEASE.job_id, 1, 1, START, "warning", MISTAKE, '{"reason": "old"}')]
    new = [
        warning(1, "new"),
        warning(2, None),
        warning(3, "old", event=Mistake.PROGRESS_RANGE.value),
        warning(4, "old", lease=Lease(UUID(int=2), 3)),
        warning(5, "old", event="of the task"),
        warning(6, "old", event="of the task"),
    ]
    repeated = [warning(7, "new"), warning(8, None), warning(9, "old")]
    assert without_repeated_warnings([*new, *repeated], stored) == new


def test_a_warning_that_is_sent_again_after_a_lost_reply_is_no_repetition():
    stored = [StoredLogEntry(LEASE.job_id, LEASE.epoch, 1, START, "warning", MISTAKE, '{"reason": "a"}')]
    assert without_repeated_warnings([warning(1, "a")], stored) == [warning(1, "a")]


# Overlap


@pytest.mark.parametrize(
    ("stopped_at", "later", "seconds"),
    [
        (None, [(at(0), at(10))], 0),
        (at(5), [], 0),
        (at(5), [(at(5), at(10))], 0),
        (at(4), [(at(5), at(10))], 0),
        (at(7), [(at(5), at(10))], 2),
        (at(20), [(at(5), at(10))], 5),
        (at(20), [(at(5), at(10)), (at(12), at(30))], 13),
    ],
)
def test_overlap_is_the_time_shared_with_later_runs(
    stopped_at: datetime | None, later: list[tuple[datetime, datetime]], seconds: float
) -> None:
    assert overlap_s(stopped_at, later) == seconds


def test_try_end_values_are_stable() -> None:
    assert {end.value for end in TryEnd} == {
        "done", "failed", "cancelled", "retry", "stopped", "killed", "fenced", "lost", "given_back", "snoozed",
        "yielded", "suspended",
    }  # fmt: skip
