"""Buffering a worker's samples, and writing its statistics for the parent process."""

import threading
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from uuid import UUID

import msgspec
import pytest

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import ClaimedJob
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.queue.monitor.worker_stats import WorkerStats


def claimed(kind: str, *, due_ago_s: float) -> ClaimedJob:
    due = datetime.now(UTC) - timedelta(seconds=due_ago_s)
    return ClaimedJob(
        Lease(JobId(UUID(int=1)), 1),
        kind,
        None,
        "{}",
        0,
        1,
        3,
        run_after_unix=due.timestamp(),
        created_at_unix=due.timestamp(),
        dedupe_scope=None,
        progress=None,
        trace=None,
    )


def written(file: Path) -> WorkerStats:
    return msgspec.json.decode(file.read_bytes(), type=WorkerStats)


def in_another_thread(call: Callable[[], None]) -> None:
    thread = threading.Thread(target=call)
    thread.start()
    thread.join()


def test_a_snapshot_counts_each_sample_once() -> None:
    recorder = StatsRecorder()
    recorder.claimed([claimed("film", due_ago_s=100), claimed("sound", due_ago_s=-5)], took_s=0.004)
    recorder.claimed([], took_s=0.002)
    recorder.ran("film", 2.0)
    for _ in range(2):
        stats = recorder.snapshot()
        assert sum(stats.claim.counts) == 2 and stats.claim.total == 0.006
        assert 100 <= stats.wait["film"].total < 130
        assert stats.wait["sound"].total == 0, "a clock that is behind makes no negative wait"
        assert stats.run["film"].total == 2.0 and sum(stats.run["film"].counts) == 1


def test_the_file_is_written_atomically(tmp_path: Path) -> None:
    file = tmp_path / "7.json"
    recorder = StatsRecorder(file)
    assert recorder.is_for_parent and not StatsRecorder().is_for_parent
    recorder.ran("film", 2.0)
    recorder.write()
    assert written(file).run["film"].total == 2.0
    assert list(tmp_path.iterdir()) == [file], "no temporary file is left"


def test_the_heartbeat_thread_writes_the_final_statistics(tmp_path: Path) -> None:
    file = tmp_path / "7.json"
    recorder = StatsRecorder(file)
    recorder.ran("film", 2.0)
    in_another_thread(lambda: recorder.fenced("film"))
    assert written(file).fenced == 1
    in_another_thread(lambda: recorder.failed_last(["film"]))
    stats = written(file)
    assert (stats.fenced, stats.stall_kills, stats.failures) == (1, {"fenced": 1}, {"film": 1})
    assert stats.run["film"].total == 2.0


def test_the_final_write_is_not_overwritten_by_older_statistics(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The event loop has encoded its statistics, but the heartbeat thread writes its own first."""
    file = tmp_path / "7.json"
    recorder = StatsRecorder(file)
    write_bytes = Path.write_bytes

    def slowly(path: Path, data: bytes) -> int:
        monkeypatch.setattr(Path, "write_bytes", write_bytes)
        in_another_thread(lambda: recorder.fenced("film"))
        return write_bytes(path, data)

    monkeypatch.setattr(Path, "write_bytes", slowly)
    recorder.write()
    assert written(file).fenced == 1


def test_a_deleted_folder_is_not_an_error(tmp_path: Path) -> None:
    recorder = StatsRecorder(tmp_path / "gone" / "7.json")
    recorder.write()
    assert recorder.snapshot().fenced == 0


def test_samples_are_folded_in_even_without_a_file() -> None:
    recorder = StatsRecorder()
    recorder.ran("film", 2.5)
    recorder.write()
    assert recorder.stats.run["film"].total == 2.5
