"""Scratch folders: private, empty at the start, removed afterwards, and cleaned up after dead processes."""

import asyncio
import fcntl
import os
import shutil
from pathlib import Path

import pytest

from rota.io.scratch import LOCK, SETTLED_S, Scratch


async def test_folders_of_dead_processes_are_removed_and_those_of_live_ones_are_kept(tmp_path: Path) -> None:
    for name in ("runner-dead", "runner-live", "runner-unlocked", "commands-dead", "else"):
        (tmp_path / name / "1").mkdir(parents=True)
        (tmp_path / name / LOCK).touch()
    (tmp_path / "runner-unlocked" / LOCK).unlink()
    (tmp_path / "runner-dead" / "1").chmod(0o500)
    with (tmp_path / "runner-live" / LOCK).open("r+") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        scratch = Scratch(tmp_path, prefix="runner-")
        own = scratch.open()
        assert scratch.open() == own
        names = {path.name for path in tmp_path.iterdir()}
        assert names == {"runner-live", "runner-unlocked", "commands-dead", "else", own.name}
        other = Scratch(tmp_path, prefix="runner-")
        assert other.open() != own
        assert own.is_dir(), "its process is alive"
        await scratch.close()
        await other.close()
        await other.close()
        assert not own.exists()
    assert (tmp_path / "runner-live" / "1").is_dir()


async def test_a_folder_replaced_by_a_symlink_is_never_reused(tmp_path: Path) -> None:
    scratch = Scratch(tmp_path / "scratch")
    (tmp_path / "elsewhere").mkdir(0o700)
    first = scratch.take()
    os.rmdir(first)
    Path(first).symlink_to(tmp_path / "elsewhere")
    scratch.give_back(first)
    assert os.path.realpath(scratch.take()).startswith(str(tmp_path / "scratch"))
    await scratch.close()
    assert (tmp_path / "elsewhere").is_dir()
    assert not list((tmp_path / "scratch").iterdir())


async def test_a_folder_that_cannot_be_removed_is_reported_and_the_next_is_fresh(tmp_path: Path) -> None:
    """The removal fails because the folder has been replaced by a symlink."""
    left: list[str] = []
    scratch = Scratch(tmp_path, left=left.append)
    first = scratch.take()
    os.rmdir(first)
    Path(first).symlink_to(tmp_path)
    scratch.give_back(first)
    second = scratch.take()
    assert (first != second, os.listdir(second)) == (True, [])
    folder = scratch.open()
    for _ in range(2):
        await scratch.close()
    assert left == [first]
    assert not folder.exists() or list(folder.iterdir())


async def test_an_untouched_folder_is_not_listed_once_its_ctime_has_settled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now, listed = 0.0, 0
    listdir = os.listdir

    def count(path: str) -> list[str]:
        nonlocal listed
        listed += 1
        return listdir(path)

    monkeypatch.setattr("rota.io.scratch.time.monotonic", lambda: now)
    monkeypatch.setattr("rota.io.scratch.os.listdir", count)
    scratch = Scratch(tmp_path)
    folder = scratch.take()
    scratch.give_back(folder)
    assert scratch.take() == folder
    scratch.give_back(folder)
    assert listed == 2  # A change within the same tick of the file system's clock would be invisible.
    now += SETTLED_S * 2
    assert scratch.take() == folder
    scratch.give_back(folder)
    assert listed == 2
    # A file that is created and deleted changes the ctime, and one that remains is found by the listing.
    assert scratch.take() == folder
    await later_than(os.stat(folder).st_ctime_ns, tmp_path / "probe")
    temporary = Path(folder) / "passing"
    temporary.touch()
    temporary.unlink()
    scratch.give_back(folder)
    assert listed == 3
    now += SETTLED_S * 2
    assert scratch.take() == folder
    await later_than(os.stat(folder).st_ctime_ns, tmp_path / "probe")
    (Path(folder) / "stays").touch()
    scratch.give_back(folder)
    assert scratch.take() != folder
    await scratch.close()


async def test_a_folder_removed_from_outside_is_created_again(tmp_path: Path) -> None:
    """Temp cleaners remove folders that have been idle for days."""
    scratch = Scratch(tmp_path / "scratch")
    spare, held = scratch.take(), scratch.take()
    scratch.give_back(spare)
    os.rmdir(spare)
    assert scratch.take() not in (spare, held), "the removed folder is not reused"
    first = scratch.open()
    shutil.rmtree(tmp_path / "scratch")
    scratch.give_back(held)
    again = scratch.take()
    assert os.listdir(again) == []
    assert scratch.open() != first
    await scratch.close()
    assert not list((tmp_path / "scratch").iterdir())


async def test_a_process_survives_another_removing_its_folder_during_startup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The other process removes the folder after it is created and before it is locked."""
    lock, others = fcntl.flock, [Scratch(tmp_path)]

    def late(descriptor: int, how: int) -> None:
        if how == fcntl.LOCK_EX and others:
            others.pop().open()
        lock(descriptor, how)

    monkeypatch.setattr("fcntl.flock", late)
    other, scratch = others[0], Scratch(tmp_path)
    folder = Path(scratch.take())
    assert folder.is_dir()
    assert sorted(path.name for path in tmp_path.iterdir()) == sorted([other.open().name, folder.parent.name])
    await scratch.close()
    await other.close()


@pytest.mark.parametrize("mode", [0o777, 0o770])
async def test_a_default_root_that_other_users_can_write_to_is_refused(
    mode: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rota.io.scratch.tempfile.gettempdir", lambda: str(tmp_path))
    named = tmp_path / f"rota-scratch-{os.getuid()}"
    named.mkdir()
    named.chmod(mode)
    with pytest.raises(OSError, match="other users can write to it"):
        Scratch(None).open()
    named.rmdir()
    named.symlink_to(tmp_path)
    with pytest.raises(OSError, match="other users can write to it"):
        Scratch(None).take()
    named.unlink()
    scratch = Scratch(None)
    assert scratch.open().parent == named
    await scratch.close()


async def later_than(changed_ns: int, probe: Path) -> None:
    """Waits for the next tick of the file system's clock."""
    async with asyncio.timeout(30):
        while True:
            probe.touch()
            if probe.stat().st_ctime_ns > changed_ns:
                return
            await asyncio.sleep(0)
