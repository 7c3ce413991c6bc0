"""Recording a worker's statistics, and summing those of several processes."""

import msgspec

from rota.model.metrics import ExecStats
from rota.queue.monitor import worker_stats
from rota.queue.monitor.worker_stats import WorkerStats, add_up


def test_counters_are_summed_and_the_worst_lag_is_kept() -> None:
    one, other = WorkerStats(loop_lag_s=0.5, overlap_s=1.5), WorkerStats(loop_lag_s=0.25)
    for stats in (one, other):
        stats.failed("film")
        stats.lost("taken")
        stats.waited("film", [0.2])
        stats.ran("film", [2.0, 3.0])
        stats.claim.observe([0.01])
    other.stalled("sound", how="killed")
    other.stalled("sound", how="fenced")
    total = add_up([one, msgspec.json.decode(msgspec.json.encode(other), type=WorkerStats)])
    assert total.failures == {"film": 2} and total.lease_lost == {"taken": 2}
    assert total.lease_kills == {"sound": 2} and total.stall_kills == {"killed": 1, "fenced": 1}
    assert (total.fenced, total.overlap_s, total.loop_lag_s) == (1, 1.5, 0.5)
    assert sum(total.wait["film"].counts) == 2 and total.run["film"].total == 10.0
    assert sum(total.claim.counts) == 2
    assert one.failures == {"film": 1}, "the inputs are not modified"


def test_the_number_of_kinds_is_bounded() -> None:
    stats = WorkerStats()
    for number in range(worker_stats.KINDS_MAX + 5):
        stats.failed(f"kind {number}")
        stats.ran(f"kind {number}", [1.0])
    stats.failed("kind 0")
    assert len(stats.failures) == len(stats.run) == worker_stats.KINDS_MAX
    assert stats.failures["kind 0"] == 2


def test_exec_statistics_exist_only_for_processes_with_exec_servers() -> None:
    one, other = WorkerStats(loop_lag_s=1.0), WorkerStats(exec=ExecStats(parked=2))
    assert add_up([one, one]).exec is None
    total = add_up([one, other, other])
    assert total.exec is not None and total.exec.parked == 4
    other.ended()
    assert other.exec is not None and other.exec.parked == 0
