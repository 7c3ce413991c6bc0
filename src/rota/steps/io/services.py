"""What the steps of a run need from the process that runs the handler."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from concurrent.futures import Future
from random import Random
from typing import Any, Protocol

from rota.queue.declarations.error_rules import Ancestry
from rota.queue.job import ClaimedJob
from rota.queue.steps import Dependency, Rejected, Step, StepWrite, StoredSteps, Succeeded, Uncommitted
from rota.steps.idle import Evict, Idle, Resume
from rota.steps.io.task_activity import Origin
from rota.steps.tries import FailedTry


class StepServices(Protocol):
    """The store and the host of one run. With `blocking`, a method blocks its thread, and its result never suspends.

    Attributes:
        job: The running job.
        random: The source of retry jitter.
        replays: Whether to suspend the job after each step that it records, so that a test replays the handler.
        compensates: Whether the kind has `compensate=True`.
        step_threads: The kind's option of that name.
        runs_alone: Whether nothing else happens while the job runs, as in a test.
    """

    job: ClaimedJob
    random: Random
    replays: bool
    compensates: bool
    step_threads: int | None
    runs_alone: bool

    @property
    def schema(self) -> str:
        """The PostgreSQL schema of Rota's tables."""
        ...

    def load(self, *, blocking: bool) -> Awaitable[StoredSteps]:
        """Returns the job's stored steps."""
        ...

    def write(self, write: StepWrite, *, blocking: bool) -> Awaitable[Step | Rejected]:
        """Stores a write, even if the caller is cancelled while it waits."""
        ...

    def ended_steps(self, *, blocking: bool) -> Awaitable[frozenset[str] | None]:
        """Returns the names of the job's steps that have ended, or None if the store cannot tell in time."""
        ...

    def joined(self, name: str, *, blocking: bool) -> Awaitable[list[Dependency]]:
        """Returns the jobs of a join."""
        ...

    def backoff(self, tries: int, ancestries: tuple[Ancestry, ...], *, blocking: bool) -> Awaitable[float | None]:
        """Returns the result of `tries.backoff_of_kind` for the job's kind."""
        ...

    def write_on(self, conn: Any, write: Succeeded, *, blocking: bool) -> Awaitable[Step | Rejected]:
        """Stores a result on the handler's connection, which is in a transaction."""
        ...

    def compensation_request(self, *, handles_error: bool, blocking: bool) -> Awaitable[str | None]:
        """Records that the job compensates and whether it handles an error. Returns why it was cancelled, if it was."""
        ...

    def give_up_key(self, *, blocking: bool) -> Awaitable[None]:
        """Removes the job's queued-scope key, on a connection of the worker."""
        ...

    def replace_notes(self, name: str | None, notes: str, *, blocking: bool) -> Awaitable[None]:
        """Replaces the notes of a step that is done, or with None those of the payload."""
        ...

    def check_transactions(self, rolled_back: list[str], *, blocking: bool) -> Awaitable[Uncommitted]:
        """Marks as `LOST_WRITE` the named steps, and those that wrote in a transaction which has been aborted since."""
        ...

    def check_commits(
        self, conns: Mapping[str, Any], *, busy: Collection[str], blocking: bool
    ) -> Awaitable[Uncommitted]:
        """Returns which steps are not committed, given the connection of each. Those of `busy` are not queried."""
        ...

    def lent_connections(self, owner: object) -> list[Any]:
        """Returns the connections that a task, or the thread with this identifier, has from `ctx.connection`."""
        ...

    def call_in_thread(self, function: Callable[[], Any]) -> asyncio.Future[Any]:
        """Calls a function, which must not raise, in a thread with the caller's context variables."""
        ...

    def hold_job_until(self, ended: Future[None]) -> None:
        """Keeps the job from running again before a thread's function has returned, even after the job's timeout."""
        ...

    def with_cleanup(self, function: Callable[[], Any]) -> Callable[[], Any]:
        """Adds what a framework needs around a function that runs in a new thread."""
        ...

    def describe(self, error: BaseException) -> FailedTry | None:
        """Describes what a step raised. Returns None if it is not a failure of the step, and must propagate."""
        ...

    def report_failure(self, name: str, error: BaseException, failed: FailedTry, *, tries: int, max_tries: int) -> None:
        """Logs a failed try."""
        ...

    def task_of(self, kind: str) -> str:
        """Returns the current name of the task that runs the jobs of a kind."""
        ...

    def decode_result(self, kind: str, text: str) -> Any:
        """Decodes the result of another job."""
        ...

    def hold_s(self, *, at_join: bool) -> float:
        """Returns the longest `asyncio` timeout for which a waiting run stays in memory."""
        ...

    def may_linger(self) -> bool:
        """Returns whether the run may stay in memory only to save a replay."""
        ...

    def ask_worker(self, request: Idle | Resume) -> Future[Evict | None] | None:
        """Returns the pending reply, or None if the host keeps no idle runs."""
        ...

    def reply[T](self, future: Future[T], *, blocking: bool) -> Awaitable[T]:
        """Waits for a result from another thread."""
        ...

    def pause_timeout(self) -> None:
        """Stops the clock of the job's timeout."""
        ...

    def resume_timeout(self, *, restart: bool) -> None:
        """Lets that clock continue, or start again."""
        ...

    def hold_timeout(self, *, paused: bool) -> None:
        """Stops that clock or lets it continue, in a run that is not idle."""
        ...

    def time_left_s(self) -> float:
        """Returns the rest of the job's timeout, or infinity."""
        ...

    def ask_threads_to_stop(self) -> None:
        """Sets `should_stop` for a plain handler, whose threads a suspension cannot cancel."""
        ...

    def handler_awaits(self) -> asyncio.Future[Any] | None:
        """Returns what an async handler awaits, if the job's timeout does so on its behalf."""
        ...

    def progressed(self) -> None:
        """Records that the job made progress."""
        ...

    def must_stop(self) -> bool:
        """Returns whether the job must stop, also because of its timeout."""
        ...

    def was_interrupted(self, *, in_thread: bool) -> bool:
        """Returns whether a step's function may have returned early, because the job must stop."""
        ...

    def has_tasks(self) -> bool:
        """Returns whether an async handler has created tasks that have not ended."""
        ...

    def created_tasks(self, loops: Iterable[asyncio.AbstractEventLoop]) -> Mapping[asyncio.Task[Any], Origin]:
        """Returns those tasks. For a plain handler, they are all tasks of `loops`, which it has started itself."""
        ...

    def handler_coroutine(self) -> Any:
        """Returns the coroutine of an async handler, without the middleware around it."""
        ...

    def has_finished(self) -> bool:
        """Returns whether the handler has written the job's success itself."""
        ...

    def handler_task(self) -> asyncio.Task[Any] | None:
        """Returns the task of an async handler."""
        ...

    def handler_thread(self) -> int | None:
        """Returns the identifier of the thread of a plain handler."""
        ...
