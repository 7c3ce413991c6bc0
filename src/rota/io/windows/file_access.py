"""Gives a new file the permissions of the file that it replaces. See `rota.io.posix.file_access`."""

import contextlib
import sys
from pathlib import Path

assert sys.platform == "win32"

import msvcrt

import win32file
import win32security

from rota.io.windows.errors import as_os_error


def copy_access(source: Path, descriptor: int) -> None:
    """Copies a file's access control list to an open file. It does nothing if `source` does not exist."""
    wanted = win32security.DACL_SECURITY_INFORMATION
    with contextlib.suppress(OSError), as_os_error():
        security = win32security.GetNamedSecurityInfo(str(source), win32security.SE_FILE_OBJECT, wanted)
        control, _ = security.GetSecurityDescriptorControl()
        if control & win32security.SE_DACL_PROTECTED:  # It inherits nothing from its folder.
            wanted |= win32security.PROTECTED_DACL_SECURITY_INFORMATION
        # The descriptor was not opened with the right to change the list.
        path = win32file.GetFinalPathNameByHandle(msvcrt.get_osfhandle(descriptor), 0)
        acl = security.GetSecurityDescriptorDacl()
        win32security.SetNamedSecurityInfo(path, win32security.SE_FILE_OBJECT, wanted, None, None, acl, None)
