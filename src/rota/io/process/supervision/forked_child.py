"""A supervised child that is a fork of its supervisor, and so shares its imports.

A process cannot be forked once its event loop runs. The fork is therefore made early, and waits until it is started.
"""

import asyncio
import contextlib
import os
import signal
import threading
import traceback
from collections.abc import Callable, Iterable
from typing import NoReturn

from rota.io.process import exit_hooks
from rota.io.process.forks import forking
from rota.io.process.supervision.readiness import Readiness
from rota.io.process.system.prctl import set_parent_death_signal


class ForkedChild:
    """Forks this process. The object then stands in for an `asyncio.subprocess.Process`.

    Args:
        main: Runs in the fork after `start`, with the descriptor for its reports.
        siblings: The earlier forks, whose pipes this one must not hold open.
    """

    def __init__(self, main: Callable[[int], object], *, siblings: Iterable[ForkedChild] = ()) -> None:
        self.returncode: int | None = None
        self.readiness = Readiness()
        self._exited = asyncio.Event()
        gate, self._gate = os.pipe()
        parent = os.getpid()
        self.pid = forking.fork()
        if self.pid == 0:
            self._run(main, gate=gate, parent=parent, siblings=siblings)
        os.close(gate)

    def start(self) -> None:
        """Lets the fork run."""
        with contextlib.suppress(BrokenPipeError):
            os.write(self._gate, b"\n")
        os.close(self._gate)
        threading.Thread(target=self._watch, args=(asyncio.get_running_loop(),), name="rota-wait", daemon=True).start()

    def discard(self) -> None:
        """Ends a fork that was never started."""
        os.close(self._gate)
        self.readiness.close()
        self.send_signal(signal.SIGKILL)
        self._reap()

    def send_signal(self, number: int) -> None:
        """Sends a signal."""
        os.kill(self.pid, number)

    async def wait(self) -> int:
        """Waits for the exit. Returns the status, or the negative number of the signal that killed the fork."""
        while self.returncode is None:
            await self._exited.wait()
        return self.returncode

    def _watch(self, loop: asyncio.AbstractEventLoop) -> None:
        # The event loop reaps it, so that it never signals a process ID that has been reused.
        with contextlib.suppress(ChildProcessError):
            os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
        with contextlib.suppress(RuntimeError):  # The loop has closed.
            loop.call_soon_threadsafe(self._reap)

    def _reap(self) -> None:
        try:
            self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        except ChildProcessError:  # The program ignores SIGCHLD.
            self.returncode = 255
        self._exited.set()

    def _run(
        self, main: Callable[[int], object], *, gate: int, parent: int, siblings: Iterable[ForkedChild]
    ) -> NoReturn:
        status = 1
        try:
            os.setsid()
            set_parent_death_signal(signal.SIGTERM, parent=parent, exit_status=1)
            for sibling in siblings:
                sibling.readiness.close()
                os.close(sibling._gate)
            os.close(self._gate)
            os.close(self.readiness.parent_end)
            started = os.read(gate, 1)
            os.close(gate)
            with open(os.devnull, "rb") as nothing:
                os.dup2(nothing.fileno(), 0)
            if started:
                main(self.readiness.child_end)
            status = 0
        except SystemExit as error:
            status = error.code if isinstance(error.code, int) else 1
        except BaseException:
            traceback.print_exc()
        finally:
            # The callers' cleanup belongs to the supervisor.
            exit_hooks.exit_with(status)
