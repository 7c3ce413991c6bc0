"""Viewers, job counts, and the JSON of the admin overview."""

from datetime import datetime

import pytest

from rota.errors import SettingsError
from rota.queue.job import State
from rota.queue.monitor.overview import Failure, JobCount, Overview, Viewer

BERLIN_NOON = datetime.fromisoformat("2026-12-01T12:00:00+01:00")


@pytest.mark.parametrize("tenant", [None, "", 7])
def test_a_missing_tenant_does_not_become_a_viewer_of_everything(tenant):
    with pytest.raises(SettingsError, match="pass a tenant"):
        Viewer.of_tenant(tenant)


def test_the_queued_jobs_without_another_reason_to_wait_are_scheduled():
    count = JobCount("mail", State.QUEUED, 31, due=1, retrying=2, suspended=4, waiting_for_key=8)
    assert count.substates == {"retrying": 2, "suspended": 4, "waiting_for_key": 8, "scheduled": 16}
    assert JobCount("mail", State.LEASED, 3).substates == {}


def test_an_overview_is_as_old_as_its_count_that_is_not_current():
    current = JobCount("mail", State.DONE, 1)
    assert Overview([current]).as_of is None
    assert Overview([current, JobCount("mail", State.QUEUED, 1, as_of=BERLIN_NOON)]).as_of == BERLIN_NOON


def test_the_json_leaves_out_what_does_not_apply_and_has_its_times_in_utc():
    counts = [JobCount("mail", State.QUEUED, 9, retrying=2, as_of=BERLIN_NOON), JobCount("mail", State.DONE, 5)]
    utc = "2026-12-01T11:00:00+00:00"
    assert Overview(counts, [Failure(7, "mail", None, 3, BERLIN_NOON, "no")]).plain() == {
        "jobs": [
            {"kind": "mail", "state": "queued", "count": 9, "retrying": 2, "as_of": utc},
            {"kind": "mail", "state": "done", "count": 5},
        ],
        "failed": [{"id": "7", "kind": "mail", "tenant": None, "tries": 3, "finished_at": utc, "error": "no"}],
    }
