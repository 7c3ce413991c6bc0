"""Probes whether the kernel enforces a memory limit on each process.

Independently of that, the total memory of a command's processes is sampled four times a second (see
`rota.io.process.trees.usage`).
"""

import subprocess
import sys
from typing import Final

PROBE_TIMEOUT_S: Final = 20.0
_PROGRAM: Final = """
import mmap, resource
resource.setrlimit(resource.RLIMIT_DATA, (1 << 28, 1 << 28))
try:
    mmap.mmap(-1, 1 << 29, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
except OSError:
    raise SystemExit(0)
raise SystemExit(1)
"""


def data_limit_enforced() -> bool:
    """Returns whether allocations beyond `RLIMIT_DATA` fail. It runs a subprocess, so call it in a thread."""
    try:
        result = subprocess.run(  # noqa: S603 - a fixed program
            [sys.executable, "-I", "-S", "-c", _PROGRAM],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=PROBE_TIMEOUT_S,
            check=False,
        )
    except OSError, subprocess.SubprocessError:
        return False
    return result.returncode == 0
