"""Gives a new file the owner and the permissions of the file that it replaces."""

import contextlib
import os
from pathlib import Path
from typing import Final

_ACL: Final = "system.posix_acl_access"


def copy_access(source: Path, descriptor: int) -> None:
    """Copies a file's group, ACL, user attributes, mode and owner to an open file, as far as this user may set them.

    It does nothing if `source` does not exist.
    """
    try:
        status = source.stat()
    except OSError:
        return
    with contextlib.suppress(OSError):
        os.fchown(descriptor, -1, status.st_gid)
    if hasattr(os, "listxattr"):
        _copy_attributes(source, descriptor)
    with contextlib.suppress(OSError):
        os.fchmod(descriptor, status.st_mode & 0o777)
    # The owner comes last, because only the owner may make the other changes.
    with contextlib.suppress(OSError):
        os.fchown(descriptor, status.st_uid, -1)


def _copy_attributes(source: Path, descriptor: int) -> None:
    with contextlib.suppress(OSError):
        os.removexattr(descriptor, _ACL)  # The new file may have inherited one from its folder.
    with contextlib.suppress(OSError):
        for name in os.listxattr(source):
            if name == _ACL or name.startswith("user."):
                with contextlib.suppress(OSError):
                    os.setxattr(descriptor, name, os.getxattr(source, name))
