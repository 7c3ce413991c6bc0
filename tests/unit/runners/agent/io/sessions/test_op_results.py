"""The op result cache: small results stay in memory, large ones go to disk, and both are returned unchanged."""

from pathlib import Path

from rota.runners.agent.events import Answer
from rota.runners.agent.io.sessions.op_results import INLINE_BYTES_MAX, OpResults
from rota.runners.messages import OpError


def test_small_and_large_results_round_trip(tmp_path: Path) -> None:
    results = OpResults(tmp_path / "answers")
    small = Answer(result={"bytes": 3, "sha256": "ab", "odd": [None, 1.5, "ü"]})
    large = Answer(result={"content": "x" * INLINE_BYTES_MAX})
    failed = Answer(error=OpError(code="timeout", message="it took over 3 s", retryable=True))
    for op_id, answer in {"a": small, "b": large, "c": failed}.items():
        results.store(op_id, answer)
    assert [results.load(op_id) for op_id in "abcd"] == [small, large, failed, None]
    assert len(list((tmp_path / "answers").iterdir())) == 1


def test_evicted_results_free_their_files(tmp_path: Path) -> None:
    results = OpResults(tmp_path / "answers")
    for number in range(5):
        results.store(str(number), Answer(result={"content": "x" * INLINE_BYTES_MAX * 2}))
    for number in range(4):
        results.evict(str(number))
        results.evict("never kept")
    assert results.load("0") is None
    assert results.load("4") is not None
    assert len(list((tmp_path / "answers").iterdir())) == 1


def test_results_stay_in_memory_without_a_disk_and_a_damaged_file_loads_as_none(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    large = Answer(result={"content": "x" * INLINE_BYTES_MAX})
    blocked = OpResults(tmp_path / "file")
    blocked.store("a", large)
    assert blocked.load("a") == large
    on_disk = OpResults(tmp_path / "answers")
    on_disk.store("a", large)
    (tmp_path / "answers" / "1").write_bytes(b"\xc1")
    assert on_disk.load("a") is None
    (tmp_path / "answers" / "1").unlink()
    assert on_disk.load("a") is None
