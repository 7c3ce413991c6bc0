"""How an explanation lists a job's rejected values."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from rota.queue.admin.details import StoredJson
from rota.queue.admin.rejected import RejectedValue, RejectedValues, with_rejected
from rota.queue.monitor.blockers import Blocker
from rota.queue.monitor.explain import Explanation

JOB = SimpleNamespace(id="ID", now=datetime(2030, 1, 1, tzinfo=UTC))
DONE = Explanation("done", [Blocker("done", "It is done.")])


def rejected(value):
    return RejectedValue("message", "chat", "turn", JOB.now - timedelta(seconds=5), "Expected\n`str`", value)


def test_a_job_without_rejected_values_gets_no_entry():
    assert with_rejected(DONE, JOB, RejectedValues()) == DONE


@pytest.mark.parametrize(
    ("value", "shown"), [(StoredJson("5", True), ": 5"), (StoredJson("[1", False), ": [1…"), (None, "")]
)
def test_a_value_is_listed_last_with_its_reason(value, shown):
    done, entry = with_rejected(DONE, JOB, RejectedValues([rejected(value)], 1)).gates
    assert (done.code, entry.code) == ("done", "rejected") and "keeps 1 value that" in entry.words
    assert entry.details == [f"Message chat, sent 5 s ago{shown}", "  Rejected by step turn: Expected `str`"]


@pytest.mark.parametrize(("deleted", "words"), [(1, "1 older value was"), (2000, "2,000 older values were")])
def test_the_values_that_are_left_out_or_deleted_are_counted(deleted, words):
    entry = with_rejected(DONE, JOB, RejectedValues([rejected(None)], 10_000, deleted)).gates[-1]
    assert "keeps 10,000 values" in entry.words
    assert entry.details[-1] == f"These are the latest 1 of 10,000. {words} deleted to stay within the limit."
