"""Helpers for testing the argv gate on disk: sample media, installed ffmpegs, and a listener that detects
connections.
"""

import contextlib
import functools
import os
import re
import socket
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest

from rota.errors import MediaError
from rota.runners.media.io.tools import find_tools

SECRET = "s3cret-canary"


class Samples:
    """Small media files, generated once per extension with ffmpeg."""

    def __init__(self, ffmpeg: Path, folder: Path) -> None:
        self._ffmpeg = ffmpeg
        self._folder = folder
        self._made: dict[str, Path] = {}

    def of(self, name: str) -> bytes:
        """Returns sample content for this name's extension."""
        extension = name.rpartition(".")[2].lower() if "." in name.rpartition("/")[2] else ""
        if extension not in self._made:
            self._made[extension] = self._make(extension)
        return self._made[extension].read_bytes()

    def _make(self, extension: str) -> Path:
        path = self._folder / f"sample.{extension or 'bin'}"
        video = ["-f", "lavfi", "-i", "testsrc2=s=320x180:r=10:d=5"]
        audio = ["-f", "lavfi", "-i", "sine=frequency=440:duration=5"]
        encode = [
            "-c:v",
            "libx264",
            "-preset",
            "ultrafast",
            "-g",
            "10",
            "-pix_fmt",
            "yuv420p",
            "-c:a",
            "aac",
            "-shortest",
        ]
        if extension in {"png", "jpg", "jpeg"}:
            self._run(*video, "-frames:v", "1", path)
        elif extension in {"wav", "mp3", "m4a", "aac", "flac", "opus", "ogg"}:
            self._run(*audio, path)
        elif extension == "pcm":
            self._run(*audio, "-f", "s16le", "-ar", "8000", "-ac", "1", path)
        elif extension == "mkv":
            font = self._folder / "attached.ttf"
            font.write_bytes(b"a font of the tests")
            self._run(
                *video, *audio, "-attach", font, "-metadata:s:t", "mimetype=application/x-truetype-font", *encode, path
            )
        elif extension in {"mp4", "mov", "ts"}:
            self._run(*video, *audio, *encode, path)
        else:
            path.write_bytes(b"a file of the tests\n")
        return path

    def _run(self, *arguments: str | Path) -> None:
        subprocess.run([self._ffmpeg, "-v", "error", "-y", *arguments], check=True, capture_output=True)


def stage(
    folder: Path, samples: Samples, *, files: Sequence[str], contents: Mapping[str, str], links: Mapping[str, str]
) -> None:
    """Writes the files of a corpus line into a session's folder."""
    for name in files:
        path = folder / name
        if name in links:
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(contents[name].encode() if name in contents else samples.of(name))
    for name, target in links.items():
        (folder / name).symlink_to(target)


@contextlib.contextmanager
def listener() -> Iterator[tuple[int, list[bytes]]]:
    """Listens on loopback, and yields the port and the data of each connection, including empty ones."""
    calls: list[bytes] = []
    server = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            try:
                connection, _ = server.accept()
            except OSError:
                return
            with connection:
                connection.settimeout(0.2)
                try:
                    calls.append(connection.recv(1000))
                except OSError:
                    calls.append(b"")

    thread = threading.Thread(target=accept, daemon=True)
    thread.start()
    try:
        yield server.getsockname()[1], calls
    finally:
        # shutdown() wakes the thread from accept(), which close() alone does not.
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)
        server.close()
        thread.join(10)


def was_contacted(calls: Sequence[bytes], *, timeout_s: float = 30) -> bool:
    """Returns whether the listener gets a connection. It waits, because the listener's thread may run late."""
    deadline = time.monotonic() + timeout_s
    while not calls and time.monotonic() < deadline:
        time.sleep(0.01)
    return bool(calls)


class Found(NamedTuple):
    """An installed ffmpeg and its ffprobe."""

    name: str
    """The version, used in test IDs."""
    ffmpeg: Path
    ffprobe: Path

    @property
    def major(self) -> int:
        """The major version, or 0 for a build with another version scheme."""
        numbers = re.match(r"n?(\d+)\.", self.name)
        return int(numbers[1]) if numbers else 0


@functools.cache
def found_tools() -> tuple[Found, ...]:
    """Returns the ffmpegs to test, oldest first: from PATH, from the media extra, and from ROTA_DEV_FFMPEG's folders.

    Debian's 5.1 and recent versions differ in many ways that matter here, so CI has both.
    """
    folders = [Path(folder) for folder in os.environ.get("ROTA_DEV_FFMPEG", "").split(os.pathsep) if folder]
    tools = {folder / "ffmpeg": folder / "ffprobe" for folder in folders}
    for path in (os.environ.get("PATH", ""), ""):  # an empty PATH selects the Python package's ffmpeg
        with contextlib.suppress(MediaError), pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", path)
            found = find_tools()
            tools[found.ffmpeg] = found.ffprobe
    made = {
        os.path.realpath(ffmpeg): Found(version_of(ffmpeg), ffmpeg, ffprobe)
        for ffmpeg, ffprobe in tools.items()
        if os.access(ffmpeg, os.X_OK)
    }
    return tuple(sorted(made.values(), key=lambda found: found.major))


def version_of(ffmpeg: Path) -> str:
    """Returns the version that ffmpeg prints, such as `5.1.9-0+deb12u1`."""
    output = subprocess.run([ffmpeg, "-version"], check=True, capture_output=True, text=True).stdout
    return output.split()[2]


@functools.cache
def features_of(ffmpeg: Path) -> frozenset[str]:
    """Returns the filters, encoders and decoders of a build. Small builds lack many."""
    lists = [
        subprocess.run([ffmpeg, "-hide_banner", option], check=True, capture_output=True, text=True).stdout
        for option in ("-filters", "-encoders", "-decoders")
    ]
    return frozenset(words[1] for text in lists for words in map(str.split, text.splitlines()) if len(words) > 2)


def run(program: Path, argv: Sequence[str], folder: Path) -> subprocess.CompletedProcess[bytes]:
    """Runs a command as a runner does: in the session's folder, with an empty environment and without stdin."""
    return subprocess.run(
        [program, *argv], cwd=folder, env={}, stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=False
    )
