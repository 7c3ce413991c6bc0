"""A script that enters a container's cgroups, drops root, and executes bubblewrap. It imports nothing from Rota.

Its first argument is a JSON object of options, and the rest is the command.

Bubblewrap's own `--uid` would leave the container's processes root on the host. After dropping root, however, it cannot
reach folders below a private one such as /root. The script therefore first mounts them at public paths, in a mount
namespace that no other process sees.
"""

import ctypes
import json
import os
import signal
import sys

FAILED = 125
STAGE = "/tmp"  # noqa: S108 - covered by an empty file system before it is used
"""The folder below which the options' `mounts` appear. Bubblewrap itself requires it to exist."""
_CLONE_NEWNS, _MS_BIND, _MS_REC, _MS_SLAVE = 0x20000, 0x1000, 0x4000, 0x80000


def main() -> None:
    """Applies the options, and replaces this process with the command."""
    try:
        options, command = json.loads(sys.argv[1]), sys.argv[2:]
        for group in options["cgroups"]:
            with open(f"{group}/cgroup.procs", "w", encoding="ascii") as file:
                file.write(str(os.getpid()))
        if options["cpus"]:
            os.sched_setaffinity(0, options["cpus"])
        program = os.open(command[0], os.O_PATH)
        os.umask(0o022)
        if options["user"]:
            _mount_privately(options["mounts"])
            user, group = options["user"]
            os.setgroups([])
            os.setgid(group)
            os.setuid(user)
        for number in (signal.SIGXFSZ, signal.SIGPIPE):
            signal.signal(number, signal.SIG_DFL)  # Python ignores them, and commands would inherit that.
        os.execve(program, command, {})  # noqa: S606 - no shell is the point
    except OSError as error:
        print(f"the launcher of bubblewrap failed: {error}", file=sys.stderr)
        sys.exit(FAILED)


def _mount_privately(mounts: dict[str, str]) -> None:
    libc = ctypes.CDLL(None, use_errno=True)

    def check(name: str, result: int) -> None:
        if result < 0:
            raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")

    def mount(source: str, target: str, kind: bytes | None, flags: int) -> None:
        check("mount", libc.mount(source.encode(), target.encode(), kind, ctypes.c_ulong(flags), None))

    check("unshare", libc.unshare(_CLONE_NEWNS))
    mount("none", "/", None, _MS_REC | _MS_SLAVE)
    # The sources may be below the folder that is covered next.
    sources = {target: os.open(source, os.O_PATH | os.O_DIRECTORY) for target, source in mounts.items()}
    mount("tmpfs", STAGE, b"tmpfs", 0)
    for target, descriptor in sources.items():
        os.mkdir(target)
        mount(f"/proc/self/fd/{descriptor}", target, None, _MS_BIND | _MS_REC)


if __name__ == "__main__":
    main()
