"""The files that `rota dev` watches, on a real file system."""

import asyncio
import contextlib

import pytest

from rota.cli import source_watcher
from rota.cli.source_watcher import SourceWatcher


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(source_watcher, "PAUSE_MIN_S", 0.01)


def write(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def test_environments_data_folders_and_editor_files_are_left_out(tmp_path):
    watched = {write(tmp_path / name) for name in ("shop.py", "pkg/deep/tasks.py", "rota.toml")}
    for name in (
        "env/pyvenv.cfg",
        "env/lib/a.py",
        "conda/conda-meta/history",
        "conda/b.py",
        ".git/c.py",
        "node_modules/d.py",
        "objects/e.py",
        ".#shop.py",
        "shop.py~",
        "notes.txt",
    ):
        write(tmp_path / name)
    scan = SourceWatcher([tmp_path], files=[tmp_path / "rota.toml"], ignored=[tmp_path / "objects"]).scan()
    assert set(scan) == watched


def test_too_many_folders_cause_one_warning_and_the_top_ones_are_watched(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(source_watcher, "FOLDERS_MAX", 2)
    *top, _ = (write(tmp_path / name) for name in ("a.py", "pkg/b.py", "pkg/deep/c.py"))
    assert set(SourceWatcher([tmp_path], files=[], ignored=[]).scan()) == set(top)
    assert capsys.readouterr().err.count("Only the top 2 folders") == 1


async def test_new_folders_atomic_saves_and_removals_are_reported(tmp_path):
    root = tmp_path / "project"
    shop = write(root / "shop.py")
    watcher = SourceWatcher([root], files=[root / "rota.toml"], ignored=[])
    async with asyncio.timeout(120), contextlib.aclosing(watcher.changes()) as changes:
        write(shop, "before the watch has started")
        assert await anext(changes) == {shop}
        write(tmp_path / "draft", "saved").replace(shop)
        assert await anext(changes) == {shop}
        added = {write(root / "new/deep/tasks.py"), write(root / "rota.toml")}
        assert await anext(changes) == added
        tasks = write(root / "new/deep/tasks.py", "edited")
        assert await anext(changes) == {tasks}
        (root / "new").rename(tmp_path / "elsewhere")
        assert await anext(changes) == {tasks}


async def test_a_file_that_is_generated_again_and_again_stops_counting(tmp_path, capsys):
    def generate(text):
        write(tmp_path / "draft", text).replace(generated)

    shop, generated = write(tmp_path / "shop.py"), write(tmp_path / "generated.py", "same")
    watcher = SourceWatcher([tmp_path], files=[], ignored=[])
    async with asyncio.timeout(120), contextlib.aclosing(watcher.changes()) as changes:
        for _ in range(source_watcher.SAME_SAVES_MAX):
            generate("same")
            assert await anext(changes) == {generated}
        generate("same")
        write(shop, "edited")
        assert await anext(changes) == {shop}
        assert "generated.py keeps being saved with the same content" in capsys.readouterr().err
        generate("different")
        assert await anext(changes) == {generated}
