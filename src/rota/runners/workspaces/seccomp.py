"""Builds the seccomp filter that the supervisor applies in every container, on top of the runtime's own.

It refuses the parts of the kernel that a build or a render does not need, and through which a process could get
capabilities or reach beyond its namespaces.
"""

import struct
from typing import Final

_ARCHITECTURES: Final = (0xC000003E, 0xC00000B7)
"""x86-64 and ARM64. The system calls below have one number for each."""
_CLONE, _SOCKET, _PRLIMIT = (56, 220), (41, 198), (302, 261)
_REFUSED: Final = {
    "unshare": (272, 97), "setns": (308, 268), "mount": (165, 40), "umount2": (166, 39), "pivot_root": (155, 41),
    "open_tree": (428, 428), "move_mount": (429, 429), "fsopen": (430, 430), "fspick": (433, 433),
    "mount_setattr": (442, 442), "open_by_handle_at": (304, 265), "quotactl": (179, 60), "syslog": (103, 116),
    "ptrace": (101, 117), "process_vm_readv": (310, 270), "process_vm_writev": (311, 271), "pidfd_getfd": (438, 438),
    "bpf": (321, 280), "perf_event_open": (298, 241), "userfaultfd": (323, 282),
    "add_key": (248, 217), "request_key": (249, 218), "keyctl": (250, 219),
}  # fmt: skip
_HIDDEN: Final = {"clone3": (435, 435), "io_uring_setup": (425, 425)}
"""A filter cannot inspect what these do. They fail with ENOSYS, and programs then use older calls."""
_HIDDEN_WITHOUT_CGROUPS: Final = {
    "sched_setaffinity": (203, 122),
    "memfd_create": (319, 279),
    "memfd_secret": (447, 447),
    "shmget": (29, 194),
    "msgget": (68, 186),
    "semget": (64, 190),
}
"""These would undo the CPU affinity, or allocate memory that belongs to no process."""
_SOCKET_FAMILIES: Final = (1, 2, 10, 16)
"""UNIX, IPv4, IPv6 and netlink. A network namespace does not confine all other families, such as vsock."""
_CLONE_NEWUSER: Final = 0x10000000
_X32: Final = 0x40000000
"""The x32 ABI has the same calls under numbers from here on."""

_LOAD, _IF_EQUAL, _IF_AT_LEAST, _IF_BITS, _RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
_NUMBER, _ARCHITECTURE, _FIRST_ARGUMENT = 0, 4, 16
_ALLOW, _KILL, _EPERM, _ENOSYS, _EAFNOSUPPORT = 0x7FFF0000, 0x80000000, 0x50001, 0x50026, 0x50061

_Step = tuple[int, int, int, int]


def seccomp_filter(*, without_cgroups: bool) -> bytes:
    """Returns the BPF program. It kills a process that uses the system calls of another architecture."""
    steps = [_load(_ARCHITECTURE)]
    for column, architecture in enumerate(_ARCHITECTURES):
        steps += _when(_IF_EQUAL, architecture, _rules(column, without_cgroups))
    return b"".join(struct.pack("<HBBI", *step) for step in [*steps, _return(_KILL)])


def _rules(column: int, without_cgroups: bool) -> list[_Step]:
    hidden = _HIDDEN | _HIDDEN_WITHOUT_CGROUPS if without_cgroups else _HIDDEN
    steps = [_load(_NUMBER), *_when(_IF_AT_LEAST, _X32, [_return(_ENOSYS)])]
    for calls, result in ((_REFUSED, _EPERM), (hidden, _ENOSYS)):
        for numbers in calls.values():
            steps += _when(_IF_EQUAL, numbers[column], [_return(result)])
    clone = [_load(_FIRST_ARGUMENT), *_when(_IF_BITS, _CLONE_NEWUSER, [_return(_EPERM)]), _return(_ALLOW)]
    families = [step for family in _SOCKET_FAMILIES for step in _when(_IF_EQUAL, family, [_return(_ALLOW)])]
    # A command could lower the resource limits of process 1, and all later commands would inherit them.
    prlimit = [_load(_FIRST_ARGUMENT), *_when(_IF_EQUAL, 1, [_return(_EPERM)]), _return(_ALLOW)]
    steps += _when(_IF_EQUAL, _PRLIMIT[column], prlimit)
    steps += _when(_IF_EQUAL, _CLONE[column], clone)
    steps += _when(_IF_EQUAL, _SOCKET[column], [_load(_FIRST_ARGUMENT), *families, _return(_EAFNOSUPPORT)])
    return [*steps, _return(_ALLOW)]


def _when(condition: int, value: int, steps: list[_Step]) -> list[_Step]:
    return [(condition, 0, len(steps), value), *steps]


def _load(offset: int) -> _Step:
    return (_LOAD, 0, 0, offset)


def _return(action: int) -> _Step:
    return (_RETURN, 0, 0, action)
