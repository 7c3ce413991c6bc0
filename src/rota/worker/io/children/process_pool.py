"""The pool of child processes that run jobs with `isolation="process"`.

A child runs one job at a time and is reused. It comes from the fork server (`fork_client`). To stop a job by force, the
child is killed with all its descendants and later replaced. A child that has been idle for a while, or is due for
recycling, first gets time to tear down its lifespan hooks and to run its exit hooks.
"""

import asyncio
import contextlib
import os
import signal
import socket
import sys
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from rota.io import timeouts
from rota.io.clock import lease_clock
from rota.io.host import cpu_count
from rota.io.logs.log import get_logger
from rota.io.process import exit_hooks
from rota.io.process.supervision import ports
from rota.io.process.trees.tree import signal_group
from rota.model.lease import HeldLease
from rota.settings.fields import ForkMode
from rota.worker.children.child_forks import Program
from rota.worker.children.child_messages import (
    MOVES_S,
    START_S_MAX,
    Begin,
    Exit,
    ForRun,
    Frames,
    HookSetup,
    JobDatabase,
    Loaded,
    LoadingResource,
    Logged,
    Message,
    Ready,
    Run,
    RunEnded,
    RunUpdate,
    Stop,
)
from rota.worker.children.import_paths import ModulePath
from rota.worker.handlers.handler import PREFORK, Handler
from rota.worker.io.children import child_logs, child_times
from rota.worker.io.children.child_socket import ChildSocket
from rota.worker.io.children.fork_client import Fork, ForkClient
from rota.worker.io.hooks.registry import module_path
from rota.worker.io.recycler import resident_bytes
from rota.worker.recycling import RecycleLimits

IDLE_S: Final = 10.0
"""How long a child may be idle, and keep its memory and connections. The time that it took to load is added twice."""

log = get_logger("rota.worker")


@dataclass(frozen=True, slots=True)
class ChildOptions:
    """The hooks that each child process runs, and the limits at which it is replaced."""

    hooks: HookSetup = field(default_factory=HookSetup)
    limits: RecycleLimits = field(default_factory=RecycleLimits)
    fork: ForkMode = True


class ChildDied(Exception):
    """The child process exited or was killed in the middle of a job."""


class ChildLost(ChildDied):
    """The child process ended after its fork server, so its job may not be the cause."""


class ChildProcess:
    """The worker's handle on one child process.

    Attributes:
        pid: The child's process ID.
        times: The times of its job, which it can read without a message.
        held: The lease of its job. Set it to None when the job ends.
        jobs: How many jobs it has run.
        unusable: Whether it has reported that it cannot run another job.
        load_s: How long it has spent on imports, on starting hooks and on loading resources.
        has_resources: Whether it has begun to load a resource.
        idle_until: When it is ended, unless it gets another job.
    """

    def __init__(
        self, process: Fork, jobs: socket.socket, updates: socket.socket, times: child_times.ChildTimes
    ) -> None:
        self.times = times
        self._process = process
        self._socket = ChildSocket(jobs)
        self._updates = ChildSocket(updates)
        self._frames = Frames()
        self._runs = 0
        self._deadline = 0.0
        self._killed = False
        self._intervals_s: set[float] = set()
        """The intervals of the timers that `follow` has started."""
        self.held: HeldLease | None = None
        self.pid = process.pid
        self.jobs = 0
        self.unusable = False
        self.load_s = 0.0
        self.has_resources = False
        self._loading_since = 0.0
        self.idle_until = 0.0

    @property
    def ended(self) -> bool:
        """Whether the child is known to be dead or killed. Unlike `alive`, this takes no system call."""
        return self._killed or self._process.status.done() or self._socket.at_end

    @property
    def alive(self) -> bool:
        """Whether the child can take a job. False after `kill`, even before the exit has been reported."""
        return not self.ended and self._socket.is_connected()

    @property
    def orphaned(self) -> bool:
        """Whether its fork server has died."""
        return not self._process.server.alive

    async def messages(self) -> list[Message]:
        """Waits for the next messages. Raises ChildDied if the child has exited or sent invalid data."""
        while True:
            data = await self._socket.receive()
            if not data:
                status = await self._process.wait()
                if status is None:
                    raise (ChildDied if self._killed else ChildLost)("The child process ended after its fork server")
                how = f"signal {-status}" if status < 0 else f"exit status {status}"
                raise ChildDied(f"The child process ended in the middle of the job ({how})")
            try:
                found = self._frames.feed(data)
            except ValueError as error:
                # The stream cannot be resynchronized, so the child must not be reused.
                self.kill()
                raise ChildDied(f"The child process could not be understood and was killed: {error}") from None
            for message in found:
                if isinstance(message, RunEnded):
                    self.unusable = message.last
                elif isinstance(message, Loaded):
                    self.load_s += message.seconds
                elif isinstance(message, LoadingResource):
                    self._note_loading(message)
            if found:
                return found

    def _note_loading(self, message: LoadingResource) -> None:
        if message.paused:
            self.has_resources = True
            self._loading_since = lease_clock()
        else:
            self.load_s += lease_clock() - self._loading_since

    async def ready(self) -> None:
        """Waits until the child has started. Raises ChildDied if it exits first."""
        while True:
            for message in await self.messages():
                if isinstance(message, Ready):
                    return

    def ask_to_stop(self) -> None:
        """Asks the child to stop its job."""
        self.send(Stop())

    def interrupt(self, number: int) -> None:
        """Passes a signal to a job that runs in `ChildHost.interruptible`."""
        if not self.ended:
            self.times.set_cancel_signal(number)
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, child_times.INTERRUPT)

    def set_up(self, begin: Begin) -> None:
        """Sends the child its first message."""
        self._socket.send(begin)

    def start_run(self, request: Run) -> None:
        """Sends an idle child its next job, without blocking. If the child is gone, `messages` reports that."""
        self._runs += 1
        self._deadline = request.deadline
        self.times.renew(request.deadline)
        self.times.set_cpu_wait(0.0)
        self._socket.send(request)

    def follow(self, held: HeldLease) -> None:
        """Passes each new deadline of a lease to the child, soon after its renewal. Short jobs share one timer."""
        self.held = held
        if (interval_s := min(1.0, held.lease_s / 20)) not in self._intervals_s:
            self._intervals_s.add(interval_s)
            asyncio.get_running_loop().call_later(interval_s, self._pass_deadline, interval_s)

    def _pass_deadline(self, interval_s: float) -> None:
        self._intervals_s.remove(interval_s)
        if self.held is not None:
            # An earlier deadline is that of a lost or cancelled job, which is already being stopped.
            self._deadline = max(self._deadline, self.held.deadline)
            self.times.renew(self._deadline)
            self.follow(self.held)

    def send(self, update: RunUpdate) -> None:
        """Sends an update for the latest job, in order and without blocking. It cannot affect a later job."""
        self._updates.send(ForRun(self._runs, update))

    def suspend(self) -> None:
        """Suspends the child until it is killed. Thread-safe."""
        if not self._process.status.done():
            signal_group(self.pid, signal.SIGSTOP)

    def kill(self) -> None:
        """Kills the child and all its descendants. Idempotent."""
        self._killed = True
        self._process.kill()

    async def tear_down(self, timeout_s: float) -> None:
        """Asks an idle child to run its teardown and exit hooks, and waits until it has exited or the time is up."""
        self._socket.send(Exit())
        with contextlib.suppress(ChildDied, TimeoutError):
            async with timeouts.timeout(timeout_s):
                while True:
                    for message in await self.messages():
                        if isinstance(message, Logged):
                            child_logs.replay(message, None)

    async def close(self) -> None:
        """Kills the child and waits for it to exit."""
        self.kill()
        await self._socket.close()
        await self._updates.close()
        await self._process.wait()


class ProcessPool:
    """Keeps a worker's idle child processes, and starts new ones on demand.

    Args:
        handlers: A new fork server imports those that always run in a child process.

    Attributes:
        redirected_ports: The program's ports that new children must not bind.
    """

    def __init__(
        self,
        *,
        handlers: Collection[Handler] = (),
        database: JobDatabase | None = None,
        options: ChildOptions | None = None,
    ) -> None:
        self._modules = dict.fromkeys(module_path(one.function.__module__) for one in handlers if one.in_child)
        self._ends_idle = not any(hasattr(one.function, PREFORK) for one in handlers)
        self._forks = ForkClient(fork=options is None or options.fork)
        self._idle_timer: asyncio.TimerHandle | None = None
        self._options = options or ChildOptions()
        self._retiring: set[asyncio.Task[None]] = set()
        self._database = database
        self._idle: list[ChildProcess] = []
        self._all: set[ChildProcess] = set()
        self._cpus = cpu_count()
        self.redirected_ports = set(ports.redirected)

    def jobs_per_cpu(self) -> float:
        """Returns how many busy children there are for each CPU."""
        return (len(self._all) - len(self._idle)) / self._cpus

    async def take(self, *, starting: Callable[[], object], module: ModulePath | None = None) -> ChildProcess:
        """Returns a child that is ready for a job.

        Args:
            starting: Called repeatedly while a new child starts, because the job cannot report progress yet.
            module: The module of the job's handler.

        Raises:
            ChildDied: A new child could not be started.
        """
        while self._idle:
            # The most recently used child comes first, so that the spare ones stay idle and end.
            child = self._idle.pop()
            if child.alive and not child.orphaned:
                return child
            self._retire(child)
        if module is not None:
            self._modules[module] = None
        progress_task = asyncio.create_task(_report_progress(starting))
        try:
            try:
                return await self._start()
            except OSError:  # The fork server may have just died.
                return await self._start()
        except OSError as error:
            raise ChildDied(f"A child process could not be started: {error}") from None
        finally:
            progress_task.cancel()
            starting()

    async def give_back(self, child: ChildProcess) -> None:
        """Returns a child to the pool after its job. A dead or recycled child is replaced on demand."""
        child.jobs += 1
        if child.ended:
            await self._discard(child)
        elif reason := self._options.limits.reached(jobs=child.jobs, memory_bytes=lambda: resident_bytes(child.pid)):
            log.info("child process is recycled", pid=child.pid, reason=reason)
            self._retire(child)
        elif child.unusable:
            self._retire(child)
        else:
            child.idle_until = lease_clock() + IDLE_S + 2 * child.load_s
            self._idle.append(child)
            if self._idle_timer is None and self._ends_idle:
                self._end_idle()

    def _end_idle(self) -> None:
        """Ends the children that have been idle for too long, and repeats while there are others."""
        now = lease_clock()
        for child in [child for child in self._idle if child.idle_until <= now]:
            self._idle.remove(child)
            self._retire(child)
        self._idle_timer = asyncio.get_running_loop().call_later(IDLE_S / 10, self._end_idle) if self._idle else None

    async def close(self) -> None:
        """Waits for the teardown of the idle children, and kills the others."""
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        try:
            while self._idle:
                self._retire(self._idle.pop())
            await asyncio.gather(*self._retiring)
        finally:
            await asyncio.gather(*(child.close() for child in list(self._all)))
            self._all.clear()
            await self._forks.close()

    def _retire(self, child: ChildProcess) -> None:
        """Ends an idle child in the background, because the last job's completion must not wait."""
        task = asyncio.create_task(self._tear_down(child))
        self._retiring.add(task)
        task.add_done_callback(self._retiring.discard)

    async def _tear_down(self, child: ChildProcess) -> None:
        # The child enforces the timeouts itself, and logs where the hook is.
        hooks = self._options.hooks
        lifespan_s = hooks.lifespan_s_max + hooks.timeout_s * child.has_resources
        await child.tear_down(exit_hooks.allowed_s(exit_hooks.LONGEST_S) + (lifespan_s and lifespan_s + START_S_MAX))
        await self._discard(child)

    async def _discard(self, child: ChildProcess) -> None:
        self._all.discard(child)
        await child.close()

    async def _start(self) -> ChildProcess:
        begin = _begin(self._database, self._options.hooks, tuple(self.redirected_ports))
        database_name = None if self._database is None else self._database.name
        program = Program(begin.sys_path, tuple(self._modules), begin.hooks, database_name)
        with contextlib.ExitStack() as ours, contextlib.ExitStack() as theirs:
            jobs, their_jobs = _socket_pair(ours, theirs)
            updates, their_updates = _socket_pair(ours, theirs)
            memory = theirs.enter_context(child_times.new_file())
            times = child_times.ChildTimes(memory.fileno())
            theirs.pop_all()
            process = await self._forks.fork((their_jobs, their_updates, memory), program)
            ours.pop_all()
        child = ChildProcess(process, jobs, updates, times)
        self._all.add(child)
        try:
            child.set_up(begin)
            async with timeouts.timeout(START_S_MAX):
                await child.ready()
        except TimeoutError:
            await self._discard(child)
            raise ChildDied(f"A child process was not ready within {START_S_MAX:g} s and was killed") from None
        except BaseException:
            await self._discard(child)
            raise
        return child


def _socket_pair(ours: contextlib.ExitStack, theirs: contextlib.ExitStack) -> tuple[socket.socket, socket.socket]:
    first, second = socket.socketpair()
    return ours.enter_context(first), theirs.enter_context(second)


async def _report_progress(starting: Callable[[], object]) -> None:
    while True:
        starting()
        await asyncio.sleep(MOVES_S)


def kill_all(children: Iterable[ChildProcess]) -> None:
    """Kills children and all their descendants."""
    for child in children:
        child.kill()


def _begin(database: JobDatabase | None, hooks: HookSetup, redirected_ports: tuple[int, ...]) -> Begin:
    """Returns a child's first message."""
    folder = "."
    with contextlib.suppress(OSError):  # A job may have deleted it.
        folder = os.getcwd()
    paths = [str(path) or folder for path in sys.path]
    return Begin(
        paths, child_logs.describe(), database, hooks, dict(os.environb), os.fsencode(folder), redirected_ports
    )
