"""A runner's rotating activity log: bounded in size, and without secrets."""

import json
from pathlib import Path

from rota.io.logs import rotating
from rota.io.logs.rotating import RotatingLog


def lines(path: Path) -> list[dict[str, object]]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def test_events_are_json_lines_without_query_strings_or_control_characters(tmp_path: Path) -> None:
    log = RotatingLog(tmp_path / "log")
    log.write("op ended", op="stage", duration_s=0.5, why="GET https://store/x?X-Signature=canary failed\n\x1b[2J")
    log.close()
    text = (tmp_path / "log" / rotating.FILE_NAME).read_text()
    (line,) = lines(tmp_path / "log" / rotating.FILE_NAME)
    assert (line["event"], line["op"], line["duration_s"]) == ("op ended", "stage", 0.5)
    assert "canary" not in text
    assert "\x1b" not in text


def test_the_newest_events_are_kept_within_the_size_limit(tmp_path: Path) -> None:
    log = RotatingLog(tmp_path, file_bytes_max=2000)
    for number in range(500):
        log.write("op ended", number=number)
    log.close()
    files = sorted(tmp_path.iterdir())
    assert len(files) == 1 + rotating.OLDER_COUNT
    assert sum(file.stat().st_size for file in files) <= 2000 * len(files)
    assert lines(tmp_path / rotating.FILE_NAME)[-1]["number"] == 499


def test_write_errors_are_ignored(tmp_path: Path) -> None:
    log = RotatingLog(tmp_path / "log")
    (tmp_path / "log").rmdir()
    log.write("op ended")
    log.close()
    log.close()
    RotatingLog(None).write("nowhere")
