"""The transitions between a worker's states."""

from functools import reduce

import pytest

from rota.worker.lifecycle import Lifecycle


@pytest.mark.parametrize(
    ("events", "state"),
    [
        ("stop stop", Lifecycle.STOPPING_NOW),
        ("force stop idle", Lifecycle.STOPPING_NOW),
        ("stop limit drain resume", Lifecycle.STOPPING),
        ("limit idle", Lifecycle.RESTARTING),
        ("limit idle stop", Lifecycle.STOPPING),
        ("limit idle replace", Lifecycle.STOPPING),
        ("limit drain idle", Lifecycle.RESTARTING_UNREADY),
        ("limit drain replace idle", Lifecycle.STOPPING),
        ("drain resume", Lifecycle.RUNNING),
        ("drain limit resume", Lifecycle.RECYCLING),
        ("replace limit", Lifecycle.REPLACED),
    ],
)
def test_events_lead_to_a_state(events, state):
    assert reduce(Lifecycle.after, events.split(), Lifecycle.RUNNING) is state
