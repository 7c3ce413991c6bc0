"""The worker's handle on its watchdog, a small process that kills the worker if its heartbeat thread is stuck.

A handler can keep the heartbeat thread from running by holding the GIL in C code, for example in a regular expression
that never finishes. The handler would then run beyond its lease. So at each check the heartbeat thread announces the
time of its next check, and the watchdog kills the process if that time is missed.

A suspended process (SIGSTOP) is left alone. Nothing runs in it, and its heartbeat thread reacts as soon as it resumes.

If the worker dies for any reason, the watchdog makes its leases expire, so that its jobs are retried within seconds.

The watchdog's own code is in `watchdog_process`, which imports nothing from Rota so that it stays small.
Log events, its logger and its connection's name call it the "warden".
"""

import json
import os
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from rota.io.logs.log import get_logger, log_settings
from rota.io.postgres.database import Target
from rota.model.ids import Holder
from rota.worker.io.leases import watchdog_process
from rota.worker.io.leases.lock_file import LockFile
from rota.worker.io.leases.orphans import Family
from rota.worker.io.leases.watchdog_state import WatchdogState

PROGRAM: Final = Path(watchdog_process.__file__)

log = get_logger("rota.worker")


class Watchdog:
    """Starts and restarts the watchdog process. If that fails, the worker logs a warning and runs without it.

    Args:
        state: The shared memory in which the worker records the executing jobs.
        target: The database, for giving back jobs after a kill.
        holder: The holder of those jobs.
        lock_file: The worker's lock file, which the watchdog keeps locked until it has released the jobs.
        owns_process: Whether the process exists only for the worker.
    """

    def __init__(
        self, state: WatchdogState, *, target: Target, holder: Holder, lock_file: LockFile, owns_process: bool = False
    ) -> None:
        self._lock_file = lock_file
        self._owns_process = owns_process
        self._state = state
        self._config = {"target": asdict(target), "holder": holder}
        self._process: subprocess.Popen[bytes] | None = None
        self._pipe = -1
        self._failed = False
        self.gone = True
        """Whether no watchdog is running. The heartbeat thread then calls `start`."""

    @property
    def pid(self) -> int | None:
        """The watchdog's process ID, or None."""
        return None if self._process is None else self._process.pid

    def start(self) -> None:
        """Starts the watchdog unless it is running."""
        if not self.gone:
            return
        self.close()
        try:
            read_end, self._pipe = os.pipe()
        except OSError as error:
            self._log_failure(error)
            return
        os.set_blocking(self._pipe, False)
        state, lock = self._state.descriptor, self._lock_file.descriptor
        argv = [sys.executable, "-I", "-S", str(PROGRAM), str(read_end), str(state), str(os.getpid()), _format()]
        try:
            self._process = subprocess.Popen(  # noqa: S603 - our own interpreter
                argv,
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                pass_fds=(read_end, state) if lock is None else (read_end, state, lock),
                start_new_session=True,
            )
            self._send_config(self._process)
        except OSError as error:
            self.close()
            self._log_failure(error)
        else:
            self.gone = self._failed = False
        finally:
            os.close(read_end)

    def _log_failure(self, error: OSError) -> None:
        if not self._failed:
            log.warning("there is no warden: a handler may hold the interpreter beyond its lease", error=str(error))
        self._failed = True

    def _send_config(self, process: subprocess.Popen[bytes]) -> None:
        """Sends the configuration on stdin. It includes a password, and arguments are visible to other users."""
        log_format, log_level = log_settings()
        config: dict[str, Any] = {
            **self._config,
            "family": asdict(Family.of_this_process(owns_process=self._owns_process)),
            "lock_file": self._lock_file.path,
            "path": list(map(str, sys.path)),
            "log_format": log_format,
            "log_level": log_level,
        }
        assert process.stdin is not None, "it is a pipe"
        with process.stdin as stdin:
            stdin.write(json.dumps(config).encode())

    def announce(self, check_by: float) -> None:
        """Announces when the heartbeat thread will next check; inf if no job is running. Never blocks."""
        if self.gone:
            return
        try:
            os.write(self._pipe, watchdog_process.UPDATE.pack(check_by))
        except OSError:
            # The watchdog has exited, or it is suspended with a full pipe and would act on stale times later.
            self.gone = True

    def close(self) -> None:
        """Kills the watchdog. Idempotent, and safe before `start`."""
        if self._pipe >= 0:
            os.close(self._pipe)
            self._pipe = -1
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None
        self.gone = True


def _format() -> str:
    log_format, _ = log_settings()
    if log_format == "auto":
        return "text" if sys.stderr.isatty() else "json"
    return log_format or "text"
