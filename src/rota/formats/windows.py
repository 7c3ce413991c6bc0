"""The rules for Windows's names, file attributes, access control lists and line ends. Any system can test them."""

import os
import stat
from collections.abc import Callable, Iterable
from typing import Final

FORBIDDEN_CHARACTERS: Final = frozenset('<>:"/\\|?*')
"""What no name may contain. A colon would select a stream of a file, and the others are separators or wildcards."""
_DEVICES: Final = frozenset(
    ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"]
    + [f"{port}{digit}" for port in ("COM", "LPT") for digit in "0123456789\u00b9\u00b2\u00b3"]
)
_ADMINISTRATION: Final = frozenset({"S-1-5-18", "S-1-5-32-544"})
"""The system and the administrators, who can read any file, as root can."""
_OWNER_RIGHTS: Final = "S-1-3-4"
"""Stands for the file's owner. Python puts it into the list of a private folder, whose files inherit it."""


def is_plain_name(name: str) -> bool:
    """Returns whether a name is not that of a drive, a stream or a device, and is stored as it is spelled."""
    return FORBIDDEN_CHARACTERS.isdisjoint(name) and not name.endswith((".", " ")) and not is_device(name)


def is_device(name: str) -> bool:
    """Returns whether a name means a device in every folder, whatever its extension is."""
    return name.partition(".")[0].rstrip(" ").upper() in _DEVICES


def with_links(status: os.stat_result) -> os.stat_result:
    """Returns a status in which any reparse point is a symbolic link. Python reports a junction as a folder."""
    if not getattr(status, "st_file_attributes", 0) & stat.FILE_ATTRIBUTE_REPARSE_POINT:
        return status
    return os.stat_result((stat.S_IFLNK, *status[1:]), {"st_mtime_ns": status.st_mtime_ns})


def private_acl(user: str) -> str:
    """Returns a security descriptor, in SDDL, that gives only this SID access and inherits nothing from its folder."""
    return f"O:{user}D:P(A;;FA;;;{user})"


def is_private_acl(accounts: Iterable[str], *, user: str) -> bool:
    """Returns whether a file is private, given the SIDs of its owner and of the accounts that its list allows."""
    return set(accounts) <= {user, _OWNER_RIGHTS, *_ADMINISTRATION}


class UnixLines:
    """Passes on a stream that a C runtime has written in text mode, without the CR that it has put before each LF."""

    def __init__(self, take: Callable[[bytes], object]) -> None:
        self._take = take
        self._held = b""

    def write(self, chunk: bytes) -> None:
        """Takes the next chunk. A CR at its end is held back."""
        text = (self._held + chunk).replace(b"\r\n", b"\n")
        self._held = b"\r" if text.endswith(b"\r") else b""
        self._take(text.removesuffix(self._held))

    def flush(self) -> None:
        """Passes on what is held back at the end of the stream."""
        if self._held:
            self._take(self._held)
