"""Supervises the child processes of a program: starts them, restarts them after a crash, and stops them.

Each child has its own process group, so a Ctrl-C in the terminal reaches it only once, through the supervisor. If the
supervisor is killed, Linux sends the children SIGTERM as their parent-death signal. On other systems each child has to
watch its parent.
"""

import asyncio
import contextlib
import functools
import json
import os
import signal
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from pathlib import Path
from random import Random
from typing import Final
from weakref import WeakSet

import psutil

from rota.io import timeouts
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.health.state import DRAINING, READY
from rota.io.logs.log import get_logger
from rota.io.process.supervision import ports
from rota.io.process.supervision.forked_child import ForkedChild
from rota.io.process.supervision.readiness import Readiness
from rota.io.process.system.prctl import become_subreaper, set_parent_death_signal
from rota.io.process.trees.reaping import reap_adopted
from rota.io.process.trees.tree import child_processes, kill_orphans, kill_tree, signal_group

READY_OPTION: Final = "--ready-to"
PORTS_OPTION: Final = "--ports"
PORT_IN_USE: Final = "port in use: "
"""With a number, the report of a child that cannot start. Its replacements get `ports.redirected` in `PORTS_OPTION`."""
RESTARTING: Final = "restarting"
"""The report of a child that is about to execute itself again. It has `ready_s` for its next report."""
RETIRING: Final = "retiring"
"""The report of a child that takes no new work and will exit by itself. Its replacement starts at once."""
RECYCLING: Final = "recycling"
"""Like `RETIRING`, but the child is healthy, so its status stays while the replacement starts."""
RETIRED_MAX: Final = 3
"""The most replaced children of one command. A further replacement waits until one of them has exited."""
STEADY_S: Final = 10.0
"""A crash after at least this much uptime resets the restart backoff."""
OUTLIVES_S: Final = 30.0
"""How long a process that may outlive its parent has to finish. A watchdog releases its jobs within half of this."""
OUTLIVES_AT_EXIT_S: Final = 1.0
"""How long an exiting supervisor waits for it after a crash. In a container, it would die with the supervisor."""
OUTLIVES_POLL_S: Final = 0.05
"""How often to check whether it has finished."""
NO_RESTART_STATUSES: Final = frozenset({0, 2})
"""A child that exited cleanly, or because of invalid settings, would only do the same again."""
START_FAILED: Final = 3
"""The status of a child that could not start, for a reason that may pass. It is restarted, unless all children have
failed in this way and none has ever been ready.
"""

Child = asyncio.subprocess.Process | ForkedChild

log = get_logger("rota.processes")

_TREES: Final[WeakSet[ProcessTree]] = WeakSet()
"""All supervisors in this process, so that one does not mistake another's children for orphans."""


@dataclass(frozen=True, slots=True)
class Command:
    """How to start one child.

    Attributes:
        name: Identifies the child in logs and errors.
        argv: The program and its arguments.
        environ: Variables that are added to the supervisor's environment.
        log: The file to which the child's output is appended. By default it shares the supervisor's output.
        ready_s: If set, the child is passed `READY_OPTION` with a file descriptor, and must write to it within this
            many seconds. Otherwise it is killed and replaced. It may write more lines later, each with its status.
        first: A fork that runs instead of `argv` at the first start.
    """

    name: str
    argv: Sequence[str]
    environ: Mapping[str, str] = field(default_factory=dict)
    log: Path | None = None
    ready_s: float | None = None
    first: ForkedChild | None = None


def with_forks(commands: list[Command], main: Callable[[int], None], *, unsafe: str | None) -> list[Command]:
    """Forks the first child of each command, unless `unsafe` gives a reason not to. See `ForkedChild` for `main`."""
    if unsafe:
        log.info("each worker process imports the program itself", reason=unsafe)
        return commands
    forks: list[ForkedChild] = []
    for _ in commands:
        forks.append(ForkedChild(main, siblings=forks))
    return [replace(command, first=fork) for command, fork in zip(commands, forks, strict=True)]


class ProcessTree:
    """Runs one child process per command until `stop` is called, and restarts crashed ones with backoff.

    Args:
        commands: The children to run.
        grace_s: How long a child may take to stop before it is killed.
        unresponsive_s: A shorter time for a child that has not reported that it is draining.
        restart: Whether to restart a child that crashed. One that asks for a replacement always gets it.
        hurry: The signal that a second `stop` sends. With a signal other than SIGTERM, a child can tell a forced
            shutdown from a SIGTERM that it received from both the supervisor and another process.
        outlives: The path of a program that may keep running for `OUTLIVES_S` after the child that started it exits.

    Attributes:
        before_start: If set, it is awaited before each start of a child. It receives the command and the event that
            `stop` sets, and returns whether to start the child.
    """

    def __init__(
        self,
        commands: Sequence[Command],
        *,
        grace_s: float,
        unresponsive_s: float = inf,
        restart: bool = True,
        hurry: signal.Signals = signal.SIGTERM,
        outlives: Path | None = None,
    ) -> None:
        self._commands = commands
        self._hurry = hurry
        self._grace_s = grace_s
        self._unresponsive_s = min(unresponsive_s, grace_s)
        self._draining: WeakSet[Child] = WeakSet()
        self._restart = restart
        self._outlives = outlives
        self._outliving: dict[int, asyncio.Task[None]] = {}
        self._children: dict[str, Child] = {}
        """The latest child of each command."""
        self._running: set[Child] = set()
        """All children, including those that have been replaced."""
        self._unstarted = {command.name: command.first for command in commands if command.first is not None}
        self._statuses: dict[str, str] = {}
        self._ports: dict[str, dict[int, bool]] = {command.name: {} for command in commands}
        self.before_start: Callable[[Command, asyncio.Event], Awaitable[bool]] | None = None
        self._was_ready = False
        self._adopts = False
        self._failed_to_start: set[str] = set()
        self._stopping = asyncio.Event()
        self._spawn_lock = asyncio.Lock()
        """Held while a child is being started, so that it is not mistaken for an orphan."""
        self._others: set[int] = set()
        """The children that this process already had, such as an embedded database."""
        _TREES.add(self)

    def pid(self, name: str) -> int | None:
        """Returns the process id of a child, or None if it is not running."""
        child = self._children.get(name)
        return child.pid if child is not None and child.returncode is None else None

    @property
    def pids(self) -> set[int]:
        """The process ids of all running children."""
        return {child.pid for child in self._running if child.returncode is None}

    @property
    def statuses(self) -> list[str]:
        """The latest status of each running child that has reported one. Any thread may read it."""
        return list(self._statuses.values())

    @property
    def stopping(self) -> bool:
        """Whether a shutdown has begun."""
        return self._stopping.is_set()

    def stop(self) -> None:
        """Sends SIGTERM to every child. Further calls send the `hurry` signal."""
        number = self._hurry if self._stopping.is_set() else signal.SIGTERM
        self._stopping.set()
        for child in self._running:
            _signal(child, number)

    async def run(self) -> int:
        """Runs until every child has exited.

        Returns:
            The first non-zero exit status, or 0. As in a shell, a child killed by signal n counts as 128 + n.

        Raises:
            OSError: A child could not be started. The others have been killed.
        """
        self._adopts = become_subreaper()
        self._others = {child.pid for child in child_processes()} - {fork.pid for fork in self._unstarted.values()}
        supervising = [asyncio.create_task(self._supervise(command)) for command in self._commands]
        reaping = asyncio.create_task(reap_adopted(started=self._started))
        try:
            statuses = await asyncio.gather(*supervising)
            if self._outliving and any(statuses):
                await asyncio.wait(self._outliving.values(), timeout=OUTLIVES_AT_EXIT_S)
        finally:
            reaping.cancel()
            self._stopping.set()
            for child in self._running:
                _signal(child, signal.SIGKILL)
            await asyncio.gather(*supervising, return_exceptions=True)
            await asyncio.gather(*(child.wait() for child in self._running))
            while self._unstarted:
                self._unstarted.popitem()[1].discard()
            for task in list(self._outliving.values()):
                task.cancel()
        return next((status for status in statuses if status), 0)

    async def _supervise(self, command: Command) -> int:
        runs: set[asyncio.Task[int]] = set()
        status = await self._keep_running(command, runs)
        await asyncio.gather(*runs)
        return status

    async def _keep_running(self, command: Command, runs: set[asyncio.Task[int]]) -> int:
        """Starts one child after another. `runs` holds a task for each of them until it has exited."""
        backoff = Backoff(Random(), first_s=0.5, cap_s=10)  # noqa: S311 - jitter
        while True:
            if self.before_start is not None and not await self.before_start(command, self._stopping):
                return 0
            started, known_ports = lease_clock(), len(self._ports[command.name])
            child, readiness = await self._start(command)
            retiring: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
            run = asyncio.create_task(self._follow(command, child, readiness, retiring))
            runs.add(run)
            run.add_done_callback(runs.discard)
            await asyncio.wait((run, retiring), return_when=asyncio.FIRST_COMPLETED)
            # A child that was working has crashed whatever its status, as when a job calls `os._exit(0)`.
            was_working = self._statuses.pop(command.name, None) == READY
            if retiring.done():
                if len(runs) > RETIRED_MAX:
                    log.warning("too many processes are draining; the replacement waits", name=command.name)
                    await asyncio.wait(runs, return_when=asyncio.FIRST_COMPLETED)
                elif was_working and retiring.result():
                    self._statuses[command.name] = READY
                if self._stopping.is_set():
                    return 0
                log.warning("a process is draining; its replacement starts", name=command.name, pid=child.pid)
                continue
            status = await run
            if len(self._ports[command.name]) > known_ports and not self._stopping.is_set():
                continue
            if self._stopping.is_set() and status == -signal.SIGTERM:
                # The signal arrived before the child had installed its handler.
                return 0
            if status == START_FAILED and not self._was_ready and not self._stopping.is_set():
                self._note_failed_start(command)
            if self._stopping.is_set() or not self._restart or (status in NO_RESTART_STATUSES and not was_working):
                return self._final_status(child, status, reports=readiness is not None)
            if lease_clock() - started > STEADY_S:
                backoff.reset()
            log.warning("a process ended; it starts again", name=command.name, status=status)
            if await timeouts.is_set_within(self._stopping, backoff.next_s()):
                return 0

    def _final_status(self, child: Child, status: int, *, reports: bool) -> int:
        if status == 0 and reports and not (self._restart or self._stopping.is_set() or child in self._draining):
            # It has not announced its end, so it has crashed.
            return 1
        return status if status >= 0 else 128 - status

    def _note_failed_start(self, command: Command) -> None:
        self._failed_to_start.add(command.name)
        if len(self._failed_to_start) == len(self._commands):
            self.stop()

    async def _follow(
        self, command: Command, child: Child, readiness: Readiness | None, retiring: asyncio.Future[bool]
    ) -> int:
        """Waits until a child and its descendants are gone, and returns its status."""
        watching = asyncio.create_task(self._watch(command, child, readiness, retiring))
        try:
            status = await self._wait(child)
        finally:
            watching.cancel()
            await asyncio.wait({watching})
            if readiness is not None:
                readiness.close()
        self._running.discard(child)
        await self._kill_orphans(command.name)
        if not self._adopts:
            signal_group(child.pid, signal.SIGKILL)
        return status

    def _started(self) -> set[int]:
        """Returns the children that this process started, as opposed to those that it adopted."""
        forks = {fork.pid for fork in self._unstarted.values()}
        return {pid for tree in _TREES for pid in tree.pids} | forks | self._others

    async def _kill_orphans(self, name: str) -> None:
        """Kills the processes that a child left behind. They would keep working on jobs that are being run again
        elsewhere, including jobs that the child released.
        """
        async with self._spawn_lock:
            for pid in self._find_outliving() - self._outliving.keys():
                self._outliving[pid] = asyncio.create_task(self._outlive(pid))
            orphans = kill_orphans(keep=self._started() | self._outliving.keys())
        if orphans:
            log.warning("what a process left behind was killed", name=name, pids=orphans)

    def _find_outliving(self) -> set[int]:
        found = set()
        for child in child_processes() if self._outlives is not None else ():
            with contextlib.suppress(psutil.Error):
                if str(self._outlives) in child.cmdline():
                    found.add(child.pid)
        return found

    async def _outlive(self, pid: int) -> None:
        """Waits for a process that may outlive its parent, and kills it after `OUTLIVES_S`."""
        deadline = lease_clock() + OUTLIVES_S
        while not _reaped(pid) and lease_clock() < deadline:  # noqa: ASYNC110 - asyncio cannot await an adopted child
            await asyncio.sleep(OUTLIVES_POLL_S)
        if not _reaped(pid):
            kill_tree(pid)
        # If it was killed, the next scan for orphans reaps it.
        del self._outliving[pid]

    async def _watch(
        self, command: Command, child: Child, readiness: Readiness | None, retiring: asyncio.Future[bool]
    ) -> None:
        """Records a child's reports, and kills it if it hangs during startup, when it would otherwise look healthy."""
        if readiness is None:
            self._was_ready = True
            return
        timeout_s = command.ready_s
        while True:
            try:
                async with timeouts.timeout(timeout_s):
                    reports = await readiness.read()
            except TimeoutError:
                if not self._stopping.is_set():
                    log.warning("a process was not ready in time and is replaced", name=command.name, pid=child.pid)
                    _signal(child, signal.SIGKILL)
                return
            if not reports:
                return
            if reports[-1].startswith(PORT_IN_USE):
                self._assign_port(command.name, int(reports[-1].removeprefix(PORT_IN_USE)))
                continue
            self._was_ready = True
            if {DRAINING, RETIRING, RECYCLING}.intersection(reports):
                self._draining.add(child)
            if RETIRING in reports or RECYCLING in reports:
                retiring.set_result(RECYCLING in reports)
                return
            self._statuses.update((command.name, report) for report in reports if report != RESTARTING)
            timeout_s = command.ready_s if reports[-1] == RESTARTING else None

    def _assign_port(self, name: str, port: int) -> None:
        """Redirects a port in a command's children, unless no other command is left to serve it."""
        ports.release(port)  # This process has imported the program too, but has no data of its jobs.
        redirected = any(not decided.get(port) for other, decided in self._ports.items() if other != name)
        self._ports[name][port] = redirected
        if port != ports.UNKNOWN:
            log.info("a process starts again because of a port", name=name, port=port, redirected=redirected)

    async def _start(self, command: Command) -> tuple[Child, Readiness | None]:
        child: Child
        readiness: Readiness | None
        async with self._spawn_lock:
            if (fork := self._unstarted.pop(command.name, None)) is not None:
                fork.start()
                child, readiness = fork, fork.readiness
            else:
                readiness = None if command.ready_s is None else Readiness()
                try:
                    child = await self._spawn(command, readiness)
                except BaseException:
                    if readiness is not None:
                        readiness.close()
                    raise
            self._children[command.name] = child
            self._running.add(child)
        if self._stopping.is_set():
            _signal(child, signal.SIGTERM)
        return child, readiness

    async def _spawn(self, command: Command, readiness: Readiness | None) -> asyncio.subprocess.Process:
        argv, passed = list(command.argv), [] if readiness is None else [readiness.child_end]
        if readiness is not None:
            argv += [READY_OPTION, str(readiness.child_end)]
        if decided := self._ports[command.name]:
            argv += [PORTS_OPTION, json.dumps(decided)]
        die_with_parent = functools.partial(set_parent_death_signal, signal.SIGTERM, parent=os.getpid(), exit_status=1)
        with contextlib.ExitStack() as stack:
            output = None if command.log is None else stack.enter_context(command.log.open("ab"))
            return await asyncio.create_subprocess_exec(
                *argv,
                env={**os.environ, **command.environ},
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=passed,
                start_new_session=True,
                preexec_fn=die_with_parent,
            )

    async def _wait(self, child: Child) -> int:
        ended = asyncio.create_task(child.wait())
        stopping = asyncio.create_task(self._stopping.wait())
        await asyncio.wait({ended, stopping}, return_when=asyncio.FIRST_COMPLETED)
        stopping.cancel()
        done, _ = await asyncio.wait({ended}, timeout=self._unresponsive_s)
        if not done and child in self._draining:
            done, _ = await asyncio.wait({ended}, timeout=self._grace_s - self._unresponsive_s)
        if not done:
            log.warning("a process did not stop in time and is killed", pid=child.pid)
            _signal(child, signal.SIGKILL)
        return await ended


def _reaped(pid: int) -> bool:
    """Reaps an adopted child if it has exited, and returns whether it is gone."""
    try:
        return os.waitpid(pid, os.WNOHANG)[0] != 0
    except ChildProcessError:
        return True


def _signal(child: Child, number: signal.Signals) -> None:
    if child.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            child.send_signal(number)
