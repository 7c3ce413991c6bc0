"""A runner's disk accounting and limits."""

import os
from pathlib import Path

from rota.runners.agent.io.sessions.disk import MIB, DiskQuota, used_bytes


def test_usage_counts_blocks_and_directory_entries(tmp_path: Path) -> None:
    with (tmp_path / "sparse").open("wb") as file:
        os.truncate(file.fileno(), 1024 * MIB)
    assert used_bytes(tmp_path) < MIB
    (tmp_path / "folder").mkdir()
    for number in range(1000):
        (tmp_path / "folder" / str(number)).touch()
    assert used_bytes(tmp_path) >= 1000 * 4096
    (tmp_path / "outside").symlink_to("/")
    assert used_bytes(tmp_path) < 8 * MIB
    assert used_bytes(tmp_path / "gone") == 0


def test_the_quota_reports_which_limit_is_exceeded(tmp_path: Path) -> None:
    assert DiskQuota(floor_bytes=0, quota_bytes=MIB).shortage(tmp_path) is None
    floor = DiskQuota(floor_bytes=2**62, quota_bytes=MIB).shortage(tmp_path)
    assert floor is not None
    assert "are free" in floor.why
    assert not floor.over_quota
    (tmp_path / "big").write_bytes(b"x" * MIB)
    quota = DiskQuota(floor_bytes=0, quota_bytes=MIB).shortage(tmp_path)
    assert quota is not None
    assert quota.over_quota
