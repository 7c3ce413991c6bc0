"""Runs `celery` in the Helm chart. As process 1, it would reap no orphans, and ignore SIGTERM while it starts."""

import os
import sys

from rota.io.process.supervision.init import fork_if_init

if __name__ == "__main__":
    fork_if_init()
    os.execv(sys.executable, [sys.executable, "-P", "-m", "celery", *sys.argv[1:]])  # noqa: S606 - this interpreter
