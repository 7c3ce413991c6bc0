"""Only one runner at a time can use a state folder."""

from pathlib import Path

import pytest

from rota.errors import SettingsError
from rota.runners.agent.io.instance_lock import LOCK_NAME, lock_state_folder


def test_the_lock_is_exclusive_and_is_released(tmp_path: Path) -> None:
    folder = tmp_path / "state" / "runner"
    for _ in range(2):
        with lock_state_folder(folder):
            with pytest.raises(SettingsError, match="used by another runner"), lock_state_folder(folder):
                raise AssertionError("the lock was acquired twice")
            with lock_state_folder(tmp_path / "another"):
                pass
    assert (folder / LOCK_NAME).stat().st_mode & 0o777 == 0o600


def test_an_unusable_folder_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with (
        pytest.raises(SettingsError, match=r"file/state cannot be used"),
        lock_state_folder(tmp_path / "file" / "state"),
    ):
        raise AssertionError("there is no folder")
