"""Which items a replay adds to a job's stream, and how a reader gets them."""

import pytest

from rota.errors import SettingsError
from rota.queue.streams import Emitted, StoredItem, StreamItem, checked_offset, repeats
from tests.unit.queue.stored_job import NOW

EARLIER = StoredItem(offset=5, value='{"n":1}', step="fetch", run=2, tries=3, emitted_at=NOW)


@pytest.mark.parametrize(
    ("value", "steps", "retried_at", "expected"),
    [
        pytest.param(EARLIER.value, 2, 6, True, id="the same value always repeats"),
        pytest.param("other", 3, 0, True, id="the job has gone on to further steps"),
        pytest.param("other", 2, 0, False, id="the run has taken another branch"),
        pytest.param("other", 3, 5, True, id="stored after a manual retry"),
        pytest.param("other", 3, 6, False, id="stored before a manual retry"),
    ],
)
def test_whether_an_item_repeats_the_one_at_its_place(value, steps, retried_at, expected):
    assert repeats(Emitted(value, calls=2), EARLIER, steps=steps, retried_at=retried_at) is expected


def test_a_reader_gets_json_values():
    assert EARLIER.decoded() == StreamItem(offset=5, value={"n": 1}, step="fetch", run=2, tries=3, emitted_at=NOW)


@pytest.mark.parametrize(("valid", "invalid"), [(0, -1), (2**62 - 1, 2**62), (1, True), (1, 1.0), (1, "1")])
def test_an_offset_is_an_integer_from_zero(valid, invalid):
    assert checked_offset(valid) == valid
    with pytest.raises(SettingsError, match="Invalid stream offset"):
        checked_offset(invalid)
