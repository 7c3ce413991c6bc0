"""The rules for Windows's file attributes and access control lists. They are pure, so any system can test them."""

import os
import stat
from collections.abc import Iterable
from typing import Final

FORBIDDEN_CHARACTERS: Final = frozenset('<>:"/\\|?*')
"""What no name may contain. A colon would select a stream of a file, and the others are separators or wildcards."""
_ADMINISTRATION: Final = frozenset({"S-1-5-18", "S-1-5-32-544"})
"""The system and the administrators, who can read any file, as root can."""
_OWNER_RIGHTS: Final = "S-1-3-4"
"""Stands for the file's owner. Python puts it into the list of a private folder, whose files inherit it."""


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
