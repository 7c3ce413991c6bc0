"""A script that drops privileges and then executes ffmpeg. It imports nothing from Rota and nothing slow.

Its first argument is a JSON object of options, and the rest is the command. It applies, in this order: resource limits,
no_new_privs, an empty network namespace, Landlock (only the listed files, and no TCP), and seccomp (no sockets and no
new processes). Bubblewrap needs sockets and processes itself, so it is passed the seccomp filter and applies it last.

If a requested layer cannot be applied, the script fails. A command never runs with less isolation than the runner has
reported to its gateway. Only the address-space limit, and no_new_privs where no layer depends on it, are left out on a
system that lacks them, such as macOS. With the single argument `--lacks`, the script prints which those are.
"""

import ctypes
import json
import os
import resource
import signal
import struct
import sys

FAILED = 125
"""The exit status when the command was not started."""

_CLONE_NEWUSER, _CLONE_NEWNET = 0x10000000, 0x40000000
_PR_SET_NO_NEW_PRIVS, _PR_SET_SECCOMP, _SECCOMP_MODE_FILTER = 38, 22, 2
_LANDLOCK_CREATE, _LANDLOCK_ADD, _LANDLOCK_RESTRICT = 444, 445, 446  # The same on every architecture.
_RULE_PATH_BENEATH = 1
_EXECUTE, _WRITE, _READ, _LIST, _TRUNCATE = 1, 1 << 1, 1 << 2, 1 << 3, 1 << 14
_REMOVE, _MAKE_FOLDER, _MAKE, _RENAME = 1 << 5, 1 << 7, 1 << 8, 1 << 13
_RIGHTS_BY_ABI = {1: (1 << 13) - 1, 2: (1 << 14) - 1, 3: (1 << 15) - 1, 4: (1 << 15) - 1}
_ALL_RIGHTS = (1 << 16) - 1
# For each machine type: its audit architecture, the forbidden system calls, and the numbers of clone and clone3.
# Forbidden are socket, socketpair, ptrace, io_uring_setup, process_vm_readv, process_vm_writev, bpf, userfaultfd,
# keyctl, unshare, setns and mount, and fork and vfork where they exist.
_FORBIDDEN = {
    "x86_64": (0xC000003E, (41, 53, 101, 425, 310, 311, 321, 323, 250, 272, 308, 165, 57, 58), 56, 435),
    "aarch64": (0xC00000B7, (198, 199, 117, 425, 270, 271, 280, 282, 219, 97, 268, 40), 220, 435),
}
_CLONE_THREAD = 0x00010000
_ENOSYS = 38
_LIMITS = {"core": "RLIMIT_CORE", "cpu": "RLIMIT_CPU", "file": "RLIMIT_FSIZE", "files": "RLIMIT_NOFILE"}
_TRIAL_MEMORY_BYTES = 8 << 30

_libc = ctypes.CDLL(None, use_errno=True)


def main() -> None:
    """Applies the sandbox, and replaces this process with the command."""
    if sys.argv[1:] == ["--lacks"]:
        works = {"no_new_privs": _forbid_new_privileges(), "address-space limit": _limit_memory(_TRIAL_MEMORY_BYTES)}
        print(json.dumps([name for name, applied in works.items() if not applied]))
        return
    try:
        options, command = json.loads(sys.argv[1]), sys.argv[2:]
        for name, constant in _LIMITS.items():
            _set_limit(constant, options["limits"][name])
        _limit_memory(options["limits"]["memory"])
        for number in (signal.SIGXFSZ, signal.SIGPIPE):
            signal.signal(number, signal.SIG_DFL)  # Python ignores them, but the file size limit must kill.
        _raise_oom_score()
        # Bubblewrap sets no_new_privs itself.
        if not _forbid_new_privileges() and (options.get("landlock") or options.get("seccomp") is True):
            raise OSError("no_new_privs is not available")
        if options.get("netns"):
            _leave_network()
        if options.get("landlock"):
            _landlock(options["landlock"])
        if options.get("seccomp") == "inside":
            command[1:1] = ["--seccomp", str(_pipe_with(_filter()))]
        elif options.get("seccomp"):
            _seccomp()
        os.execve(command[0], command, options["env"])  # noqa: S606 - no shell is the point
    except Exception as error:
        print(f"the sandbox launcher failed: {error}", file=sys.stderr)
        sys.exit(FAILED)


def landlock_abi() -> int:
    """Returns the Landlock ABI version of this kernel, or 0 if it has no Landlock."""
    return max(0, int(_libc.syscall(_LANDLOCK_CREATE, None, 0, 1)))


def _call(function: object, *args: object) -> int:
    result = int(function(*args))  # type: ignore[operator]
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


def _set_limit(constant: str, value: int) -> None:
    kind = getattr(resource, constant)
    hard = resource.getrlimit(kind)[1]
    limit = value if hard == resource.RLIM_INFINITY else min(value, hard)
    resource.setrlimit(kind, (limit, limit))


def _limit_memory(limit_bytes: int) -> bool:
    """Limits the address space, and returns whether the system allows that. macOS refuses any realistic value."""
    try:
        _set_limit("RLIMIT_AS", limit_bytes)
    except AttributeError, OSError, ValueError:
        return False
    return True


def _forbid_new_privileges() -> bool:
    """Sets no_new_privs, and returns whether the system has it."""
    try:
        _call(_libc.prctl, _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    except AttributeError, OSError:
        return False
    return True


def _leave_network() -> None:
    uid, gid = os.geteuid(), os.getegid()
    if uid == 0:
        _call(_libc.unshare, _CLONE_NEWNET)
        return
    _call(_libc.unshare, _CLONE_NEWUSER | _CLONE_NEWNET)
    for name, text in (("setgroups", "deny"), ("uid_map", f"{uid} {uid} 1"), ("gid_map", f"{gid} {gid} 1")):
        with open(f"/proc/self/{name}", "w", encoding="ascii") as file:
            file.write(text)


def _landlock(options: dict[str, list[str]]) -> None:
    abi = landlock_abi()
    if abi == 0:
        raise OSError("Landlock is not available")
    rights = _RIGHTS_BY_ABI.get(abi, _ALL_RIGHTS)
    attributes = struct.pack("QQQ", rights, 3 if abi >= 4 else 0, 3 if abi >= 6 else 0)
    size = 8
    if abi >= 4:
        size += 8  # the network rights
    if abi >= 6:
        size += 8  # the scopes
    ruleset = _call(_libc.syscall, _LANDLOCK_CREATE, attributes, ctypes.c_size_t(size), 0)
    granted = {
        "read": _READ | _LIST,
        "execute": _READ | _EXECUTE,
        # The muxer hls creates a folder for each variant.
        "write": _READ | _LIST | _WRITE | _TRUNCATE | _REMOVE | _MAKE | _MAKE_FOLDER | _RENAME,
    }
    for kind, paths in options.items():
        for path in paths:
            try:
                descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
            except FileNotFoundError:
                continue
            allowed = granted[kind] & rights
            if not os.path.isdir(path):
                allowed &= _EXECUTE | _WRITE | _READ | _TRUNCATE
            rule = struct.pack("=Qi", allowed, descriptor)
            _call(_libc.syscall, _LANDLOCK_ADD, ruleset, _RULE_PATH_BENEATH, rule, 0)
            os.close(descriptor)
    _call(_libc.syscall, _LANDLOCK_RESTRICT, ruleset, 0)
    os.close(ruleset)


def _raise_oom_score() -> None:
    """Makes this process the OOM killer's first choice."""
    try:
        with open("/proc/self/oom_score_adj", "w", encoding="ascii") as file:
            file.write("1000")
    except OSError:
        pass  # Best effort.


def _seccomp() -> None:
    code = ctypes.create_string_buffer(_filter())
    program = struct.pack("HP", len(code) // 8, ctypes.addressof(code))
    _call(_libc.prctl, _PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, program, 0, 0)


def _pipe_with(data: bytes) -> int:
    """Returns an inheritable file descriptor from which `data` can be read."""
    # The data fits in a pipe's buffer. conda's Python has no memfd_create.
    read_end, write_end = os.pipe()
    os.write(write_end, data)
    os.close(write_end)
    os.set_inheritable(read_end, True)
    return read_end


def _filter() -> bytes:
    """Builds the seccomp BPF program.

    It kills a process that uses a foreign architecture, refuses the forbidden calls, and allows `clone` only for
    threads. A filter cannot read the flags of `clone3`, so that fails with ENOSYS and the C library falls back to
    `clone`.
    """
    architecture, numbers, clone, clone3 = _FORBIDDEN[os.uname().machine]
    load, equal, above, has_bits, ret = 0x20, 0x15, 0x35, 0x45, 0x06
    refuse, unknown, allow, kill = 0x00050001, 0x00050000 | _ENOSYS, 0x7FFF0000, 0x80000000  # EPERM, ENOSYS
    steps = [(load, 0, 0, 4), (equal, 1, 0, architecture), (ret, 0, 0, kill), (load, 0, 0, 0)]
    steps += [(equal, 0, 1, clone3), (ret, 0, 0, unknown)]
    steps += [
        (equal, 0, 3, clone),
        (load, 0, 0, 16),
        (has_bits, 0, len(numbers) + 3, _CLONE_THREAD),
        (ret, 0, 0, allow),
    ]
    steps += [(above, len(numbers) + 1, 0, 0x40000000)]  # The x32 ABI has the same calls under other numbers.
    steps += [(equal, len(numbers) - index, 0, number) for index, number in enumerate(numbers)]
    steps += [(ret, 0, 0, allow), (ret, 0, 0, refuse)]
    return b"".join(struct.pack("HBBI", *step) for step in steps)


if __name__ == "__main__":
    main()
