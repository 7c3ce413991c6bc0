"""Which selections spare the next run of a schedule."""

from types import SimpleNamespace

import pytest

from rota.queue.admin.next_runs import is_spared, spared_runs, ticked
from rota.queue.monitor.search import SearchFilter
from tests.unit.queue.stored_job import A, B, C


@pytest.mark.parametrize(
    ("wanted", "spared"),
    [({}, {A, B}), ({"kinds": ("sync",)}, {B}), ({"ids": frozenset({B})}, {A})],
)
def test_the_next_run_of_a_schedule_is_spared_unless_the_filter_names_it(wanted, spared):
    runs = [("sync", A, "queued"), ("report", B, "queued"), ("busy", C, "leased"), ("paused", None, None)]
    passes = [SimpleNamespace(name=name, open_id=job_id, open_state=state) for name, job_id, state in runs]
    assert spared_runs(passes, SearchFilter(**wanted)) == spared


def test_only_a_single_ticked_row_names_its_run():
    assert not is_spared(A, "sync", ticked([A]))
    assert is_spared(A, "sync", ticked([A, B]))
