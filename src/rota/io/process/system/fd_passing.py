"""Receives file descriptors over a Unix socket, and marks them close-on-exec.

The sender of a socket must keep its own copy open until the receiver has answered. The garbage collector of macOS may
shut down a socket whose only reference is in a message. It leaves pipes and files alone.
"""

import os
import socket
from array import array
from typing import Final

_CLOSE_ON_EXEC: Final = getattr(socket, "MSG_CMSG_CLOEXEC", 0)
COUNT_MAX: Final = 4
_ANCILLARY_BYTES: Final = socket.CMSG_SPACE(COUNT_MAX * array("i").itemsize)


def receive(sock: socket.socket, size: int) -> tuple[bytes, list[int]]:
    """Receives up to `size` bytes, and up to `COUNT_MAX` file descriptors that were sent with them.

    By default a received descriptor is inherited by new programs. A command that inherited its subreaper's socket could
    forge its own exit message. Fewer descriptors arrive than were sent if this process has too many open files.

    Raises:
        OSError: As from `socket.recvmsg`.
    """
    # `socket.recv_fds` cannot be used, because it ignores its flags.
    data, ancillary, _, _ = sock.recvmsg(size, _ANCILLARY_BYTES, _CLOSE_ON_EXEC)
    if not ancillary:
        return data, []
    descriptors = array("i")
    for level, kind, items in ancillary:
        if level == socket.SOL_SOCKET and kind == socket.SCM_RIGHTS:
            descriptors.frombytes(items[: len(items) - len(items) % descriptors.itemsize])
    if not _CLOSE_ON_EXEC:
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
    return data, list(descriptors)
