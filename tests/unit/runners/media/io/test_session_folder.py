"""The argv gate's view of a session's folder."""

import os
from pathlib import Path

from rota.runners.argv.files import HEAD_BYTES, TEXT_BYTES_MAX
from rota.runners.media.io.session_folder import SessionFolder


def test_files_folders_links_and_special_files_are_distinguished(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("s3cret")
    folder = tmp_path / "session"
    (folder / "in").mkdir(parents=True)
    (folder / "in/a.txt").write_text("x" * (HEAD_BYTES + 1))
    (folder / "link").symlink_to("../secret")
    (folder / "away").symlink_to("/etc")
    os.mkfifo(folder / "pipe")
    os.link(tmp_path / "secret", folder / "second")
    view = SessionFolder(folder)

    file = view.entry("in/a.txt")
    assert file is not None
    assert (file.kind, file.size, file.head) == ("file", HEAD_BYTES + 1, b"x" * HEAD_BYTES)
    assert [
        getattr(view.entry(name), "kind", None)
        for name in ("in", "link", "pipe", "second", "gone", "in/a.txt/b", "a\0b")
    ] == [
        "folder",
        "link",
        "other",
        "other",
        None,
        None,
        None,
    ]
    link = view.entry("link")
    assert link is not None
    assert link.target == "../secret"
    assert sorted(view.paths()) == ["away", "in/a.txt", "link", "pipe", "second"]


def test_text_returns_the_whole_file_or_none(tmp_path: Path) -> None:
    (tmp_path / "a").write_text("é")
    (tmp_path / "binary").write_bytes(b"\xff\xfe")
    (tmp_path / "long").write_bytes(b"x" * (TEXT_BYTES_MAX + 1))
    (tmp_path / "link").symlink_to("a")
    os.mkfifo(tmp_path / "pipe")
    view = SessionFolder(tmp_path)
    assert [view.text(name) for name in ("a", "binary", "long", "link", "gone")] == ["é", None, None, None, None]
    assert view.text("pipe") in {None, ""}
