"""Files that only their owner can read, by their access control list. See `rota.io.posix.private_files`."""

import os
import secrets
import sys
from pathlib import Path
from typing import Final

assert sys.platform == "win32"

import msvcrt

import win32api
import win32file
import win32security

from rota.formats.windows import is_private_acl, private_acl
from rota.io.windows.errors import as_os_error

HOW_TO_PROTECT: Final = "remove the other accounts under the file's Properties, Security"


def create(folder: Path, *, prefix: str) -> tuple[int, str]:
    """Creates a file that is private from its first moment, and returns a descriptor for writing and its path."""
    path = str(folder / f"{prefix}{secrets.token_hex(8)}")
    with as_os_error():
        attributes = win32security.SECURITY_ATTRIBUTES()
        attributes.bInheritHandle = False
        attributes.SECURITY_DESCRIPTOR = win32security.ConvertStringSecurityDescriptorToSecurityDescriptor(
            private_acl(_user()), win32security.SDDL_REVISION_1
        )
        handle = win32file.CreateFileW(path, win32file.GENERIC_WRITE, 0, attributes, win32file.CREATE_NEW, 0)
    return msvcrt.open_osfhandle(handle.Detach(), os.O_WRONLY | os.O_NOINHERIT), path


def is_private(descriptor: int) -> bool:
    """Returns whether other users have no access to an open file."""
    wanted = win32security.OWNER_SECURITY_INFORMATION | win32security.DACL_SECURITY_INFORMATION
    with as_os_error():
        security = win32security.GetSecurityInfo(msvcrt.get_osfhandle(descriptor), win32security.SE_FILE_OBJECT, wanted)
        acl = security.GetSecurityDescriptorDacl()
        if acl is None:
            return False  # Without a list, as on a FAT disk, every user has full access.
        try:
            entries = [acl.GetAce(index) for index in range(acl.GetAceCount())]
        except RuntimeError:
            return False  # pywin32 cannot read a conditional entry, which may allow anything.
        allowed = [entry[-1] for entry in entries if entry[0][0] != win32security.ACCESS_DENIED_ACE_TYPE]
        # An owner can always change the list.
        accounts = [security.GetSecurityDescriptorOwner(), *allowed]
        return is_private_acl(map(win32security.ConvertSidToStringSid, accounts), user=_user())


def is_own(path: Path) -> bool:
    """Returns whether a file or folder belongs to this user, or to the administrators, as an elevated program's do."""
    with as_os_error():
        wanted = win32security.OWNER_SECURITY_INFORMATION
        security = win32security.GetNamedSecurityInfo(str(path), win32security.SE_FILE_OBJECT, wanted)
        owner = win32security.ConvertSidToStringSid(security.GetSecurityDescriptorOwner())
        return is_private_acl([owner], user=_user())


def _user() -> str:
    token = win32security.OpenProcessToken(win32api.GetCurrentProcess(), win32security.TOKEN_QUERY)
    sid, _ = win32security.GetTokenInformation(token, win32security.TokenUser)
    return str(win32security.ConvertSidToStringSid(sid))
