"""The images of this machine.

The store has one folder per image, named after its digest, with the image's configuration and its unpacked root folder.
These are missing if only Podman or Docker has the image. A file such as `docker.id` holds an engine's own ID for it.
The file `current` holds the digest of the image that was built or loaded last.
"""

import contextlib
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from rota.errors import RunnerError
from rota.io.native import files
from rota.runners.workspaces.image.io.commands import Report
from rota.runners.workspaces.runtime import Image
from rota.settings import Settings, path_of

DEFAULT_STATE_FOLDER: Final = "~/.rota/runner"
CURRENT: Final = "current"
ROOT: Final = "root"
CONFIG: Final = "config.json"
DIGEST: Final = re.compile(r"sha256:[0-9a-f]{64}")


def find_image(settings: Settings) -> Image | None:
    """Returns the image that `runner_image` names, or else the one that was built or loaded last, if any."""
    store = store_of(settings)
    return store.image(settings.runner_image) if settings.runner_image else store.recorded(CURRENT)


def store_of(settings: Settings) -> ImageStore:
    """Returns the store that the settings name."""
    if settings.runner_image_store:
        return ImageStore(path_of(settings.runner_image_store))
    return ImageStore(path_of(settings.runner_state or DEFAULT_STATE_FOLDER) / "images")


class ImageStore:
    """A folder of images. Change it only inside `building`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder.absolute()

    def image(self, digest: str) -> Image:
        """Returns the image with this digest. It has a root folder if the store has one."""
        root = self._folder_of(digest) / ROOT
        engine_ids = {path.stem: found for path in root.parent.glob("*.id") if (found := _read_digest(path))}
        return Image(digest, root if root.is_dir() else None, engine_ids)

    def recorded(self, name: str) -> Image | None:
        """Returns the image that `record` stored under this name."""
        digest = _read_digest(self.folder / name)
        return None if digest is None else self.image(digest)

    def record(self, name: str, digest: str) -> None:
        """Stores a digest under a name, atomically."""
        self._folder_of(digest).mkdir(exist_ok=True)
        _write_digest(self.folder / name, digest)

    def record_engine_id(self, digest: str, engine: str, engine_id: str) -> None:
        """Stores the ID under which an engine has loaded an image."""
        folder = self._folder_of(digest)
        if not folder.is_dir():
            folder.mkdir()
            folder.chmod(0o755)
        _write_digest(folder / f"{engine}.id", engine_id)

    @contextlib.contextmanager
    def building(self, report: Report) -> Iterator[Path]:
        """Waits for other builds, and provides an empty folder for `add`. What is left of it is removed afterwards.

        Raises:
            RunnerError: A file operation failed, also in the block.
        """
        draft = self.folder / "draft"
        try:
            self.folder.mkdir(parents=True, exist_ok=True)
            with (self.folder / "lock").open("w") as lock:
                try:
                    files.lock(lock.fileno(), wait=False)
                except BlockingIOError:
                    report(f"Waiting for another build in {self.folder}")
                    files.lock(lock.fileno(), wait=True)
                shutil.rmtree(draft, ignore_errors=True)  # A killed build leaves it behind.
                draft.mkdir()
                try:
                    yield draft
                finally:
                    shutil.rmtree(draft, ignore_errors=True)
        except OSError as error:
            raise RunnerError(f"Cannot store the image in {self.folder}: {error}") from error

    def add(self, draft: Path, digest: str, config: bytes) -> Image:
        """Moves a draft with its root folder into the store. An equal image stays, because a runner may be using it."""
        if self.image(digest).root is None:
            (draft / CONFIG).write_bytes(config)
            draft.chmod(0o755)
            shutil.rmtree(self._folder_of(digest), ignore_errors=True)
            draft.rename(self._folder_of(digest))
        return self.image(digest)

    def digests(self) -> list[str]:
        """Returns the digests of all images."""
        return sorted(filter(DIGEST.fullmatch, (f"sha256:{path.name}" for path in self.folder.iterdir())))

    def remove(self, draft: Path, digest: str) -> None:
        """Moves an image into the draft, so that an interruption leaves no half of it, and removes its names."""
        for path in self.folder.iterdir():
            if (image := self.recorded(path.name)) is not None and image.digest == digest:
                path.unlink()
        self._folder_of(digest).rename(draft / digest)

    def config_of(self, digest: str) -> bytes:
        """Returns the configuration of an image that has a root folder."""
        return (self._folder_of(digest) / CONFIG).read_bytes()

    def _folder_of(self, digest: str) -> Path:
        return self.folder / digest.removeprefix("sha256:")


def _read_digest(path: Path) -> str | None:
    try:
        digest = path.read_text(errors="replace").strip()
    except OSError:
        return None
    return digest if DIGEST.fullmatch(digest) else None


def _write_digest(path: Path, digest: str) -> None:
    partial = path.with_name(f"{path.name}.partial")
    partial.write_text(f"{digest}\n")
    partial.chmod(0o644)
    partial.replace(path)
