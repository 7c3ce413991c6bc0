"""What stands around ffmpeg on a runner: the words for it, and the command that puts it there. Pure.

The argv gate is the first wall and stands alone where a system has nothing else; these are the walls behind it. Either
bubblewrap (a namespace with the programs, their libraries and the session's folder in it) with seccomp inside, or as
much as there is of a network namespace, Landlock and seccomp. Limits of the process stand everywhere. What a runner
has, it tells.

Spec: runners, "Media session ops and argv validation".
"""

import json
import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import PurePosixPath
from typing import Final


class SandboxLayer(StrEnum):
    """One thing that stands around ffmpeg; the words of `capabilities.isolation`."""

    BUBBLEWRAP = "bubblewrap"
    NETWORK_NAMESPACE = "network-namespace"
    LANDLOCK = "landlock"
    SECCOMP = "seccomp"


SYSTEM_FOLDERS: Final = (
    "/usr",
    "/lib",
    "/lib64",
    "/bin",
    "/nix/store",
    "/etc/ld.so.cache",
    "/etc/fonts",
    "/etc/alternatives",
)
"""Libraries and fonts: what a program of the system reads of it."""
_LOADERS: Final = ("/lib64/ld-linux-x86-64.so.2", "/lib/ld-linux-aarch64.so.1", "/lib/ld-linux-armhf.so.3")
_FONTS: Final = ("etc/fonts", "fonts", "share/fonts", "share/fontconfig")
"""Where a fontconfig that came with a program looks, below the prefix of both."""
_LISTED: Final = re.compile(r"^\t(?:(.+) => )?(/.+) \(0x[0-9a-f]+\)$", re.MULTILINE)
_DEVICES: Final = ("/dev/null", "/dev/zero", "/dev/urandom")
ENVIRONMENT: Final[Mapping[str, str]] = {"LC_ALL": "C"}
"""All that ffmpeg sees of the environment: nothing names a proxy, a report, a library or a home."""
INSIDE: Final = "/session"
"""What the session's folder is called inside of bubblewrap."""


@dataclass(frozen=True, slots=True)
class Limits:
    """What one process may use; `memory_bytes` is what it may map."""

    cpu_s: int
    file_bytes: int
    memory_bytes: int
    open_files: int = 1024


@dataclass(frozen=True, slots=True)
class Installation:
    """Where a program lies, and what it needs beyond SYSTEM_FOLDERS, as one of conda or below /opt does.

    Attributes:
        path: of its file, without symbolic links: it may look for its libraries from there.
        reads: its libraries, each by itself since anything may lie beside them, and the folders of its fonts.
        loaders: its dynamic loader, if it has its own.
    """

    path: str
    reads: Sequence[str] = ()
    loaders: Sequence[str] = ()


def installation_of(path: str, listing: str) -> Installation:
    """What the program at `path` needs, by what its loader lists in the form of ldd(1); other lines mean nothing."""
    own = [
        (name, file)
        for name, file in _LISTED.findall(listing)
        if not any(posixpath.normpath(file).startswith(f"{folder}/") for folder in SYSTEM_FOLDERS)
    ]
    libraries = [file for name, file in own if name]
    fonts = [str(PurePosixPath(path).parent.parent / folder) for folder in _FONTS] if libraries else []
    return Installation(path, (*libraries, *fonts), tuple(file for name, file in own if not name))


@dataclass(frozen=True, slots=True)
class Sandbox:
    """The walls of one machine.

    Attributes:
        walls: those that were tried and stand.
        bubblewrap: the program, if it is one of them.
        python: the interpreter that runs `launcher`.
        launcher: the program that sets limits and the smaller walls.
        installations: of the programs that were tried, by the paths that `command` is given.
    """

    python: str
    launcher: str
    walls: Sequence[SandboxLayer] = field(default=())
    bubblewrap: str | None = None
    installations: Mapping[str, Installation] = field(default_factory=dict)

    def command(self, program: str, argv: Sequence[str], *, folder: str, limits: Limits) -> list[str]:
        """The command that runs a program behind the walls.

        Args:
            program: ffmpeg or ffprobe, by its absolute path.
            argv: its arguments, whose paths are relative to the folder.
            folder: the session's.
            limits: of the process.
        """
        installed = self.installations.get(program, Installation(program))
        asked: dict[str, object] = {
            "env": dict(ENVIRONMENT),
            "limits": {
                "core": 0, "cpu": limits.cpu_s, "file": limits.file_bytes, "files": limits.open_files,
                "memory": limits.memory_bytes,
            },
        }  # fmt: skip
        if SandboxLayer.BUBBLEWRAP in self.walls and self.bubblewrap is not None:
            asked["seccomp"] = "inside" if SandboxLayer.SECCOMP in self.walls else None
            command = [*self._bubblewrapped(self.bubblewrap, installed, folder), *argv]
        else:
            asked["netns"] = SandboxLayer.NETWORK_NAMESPACE in self.walls
            asked["seccomp"] = SandboxLayer.SECCOMP in self.walls
            if SandboxLayer.LANDLOCK in self.walls:
                asked["landlock"] = {
                    "read": [*SYSTEM_FOLDERS, "/sys/devices/system/cpu", *_DEVICES, *installed.reads],
                    "execute": [program, *_LOADERS, *installed.loaders],
                    "write": [folder, "/dev/null"],
                }
            command = [program, *argv]
        return [self.python, "-I", "-S", self.launcher, json.dumps(asked), *command]

    @staticmethod
    def _bubblewrapped(bubblewrap: str, installed: Installation, folder: str) -> list[str]:
        paths = (*SYSTEM_FOLDERS, installed.path, *installed.reads, *installed.loaders)
        shared = [word for path in paths for word in ("--ro-bind-try", path, posixpath.normpath(path))]
        return [
            bubblewrap, "--unshare-user", "--unshare-all", "--die-with-parent", "--new-session", "--cap-drop", "ALL",
            "--proc", "/proc", "--dev", "/dev", *shared, "--bind", folder, INSIDE,
            "--remount-ro", "/", "--chdir", INSIDE, "--clearenv",
            *(word for name, value in ENVIRONMENT.items() for word in ("--setenv", name, value)),
            "--", installed.path,
        ]  # fmt: skip
