"""Keeps a replay from repeating the enqueues, signals, messages, wake-ups and events of its task between steps."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from rota.io.loop_local import in_event_loop
from rota.model.ids import JobId
from rota.queue.client.io.backend import Backend
from rota.queue.client.io.joining_backend import JoiningBackend
from rota.queue.client.io.recorded_calls import perform, perform_sync
from rota.queue.client.io.transactions import is_in_transaction, unwrapped
from rota.queue.job import Dedupe, FoundJob
from rota.queue.recorded_calls import Reply, Request, Send, for_later_record, postponed
from rota.queue.steps import Step
from rota.steps.io.queue_calls import EarlyCall
from rota.steps.io.run import StepRun
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.hooks.calls import run_without_loop
lazy from rota.worker.io.execution.ctx.context import Context


@dataclass(frozen=True, slots=True)
class RecordingBackend:
    """Makes the requests of an app. It has the methods of a `Backend` that send something to a job.

    Attributes:
        backend: Makes a request, and may join a framework's transaction for it.
        plain: The same without that.
        everywhere: Finds a job in any of the app's databases.
    """

    backend: Backend | JoiningBackend
    plain: Backend
    everywhere: Backend

    async def submit(self, asked: Request, sent: Request, *, conn: Any) -> Reply:
        """Makes the request `sent`, into which the middleware has turned the task's request `asked`."""
        context, run = _between_steps()
        if context is None:
            return await perform(self.backend, sent, conn=conn)
        if run is None:
            remember = self._early_call(context, asked, sent)
            used = conn
            if conn is None and isinstance(self.backend, JoiningBackend):
                used = await self.backend.connection_for(sent)
            return remember(used, await perform(self.backend, sent, conn=conn))
        if run.branches.is_suspended:
            return postponed(sent)
        position = context._queue_calls().next_position(run.preceding_step())
        if run.lacks_stored_steps:
            run.use_stored_steps((await run.services.load(blocking=False)).steps)
        await run.before_recorded_call(blocking=False)
        return await self.backend.once(sent, run.recorded_call(asked, sent, position), conn=conn)

    def submit_sync(self, asked: Request, sent: Request, *, conn: Any) -> Reply:
        """The synchronous version of `submit`."""
        context, run = _between_steps()
        if context is None:
            return perform_sync(self.backend, sent, conn=conn)
        if run is None:
            remember = self._early_call(context, asked, sent)
            used = conn
            if conn is None and isinstance(self.backend, JoiningBackend):
                used = self.backend.connection_for_sync(sent)
            return remember(used, perform_sync(self.backend, sent, conn=conn))
        if run.branches.is_suspended:
            return postponed(sent)
        position = context._queue_calls().next_position(run.preceding_step())
        if run.lacks_stored_steps:
            run.use_stored_steps(self._load_sync(run))
        if run.services.runs_alone or not in_event_loop():
            run_without_loop(run.before_recorded_call(blocking=True))
        return self.backend.once_sync(sent, run.recorded_call(asked, sent, position), conn=conn)

    def _load_sync(self, run: StepRun) -> Sequence[Step]:
        if run.services.runs_alone or not in_event_loop():
            return run_without_loop(_awaited(run.services.load(blocking=True))).steps
        # The worker would need the event loop that this call blocks.
        return self.everywhere.wait_for(lambda: _awaited(self.everywhere.steps(run.services.job.id)))

    def _early_call(self, context: Context, asked: Request, sent: Request) -> Callable[[Any, Reply], Reply]:
        """Begins a call before the first step. Returns a function of its connection and reply, which returns that."""
        calls = context._queue_calls()
        position = calls.next_position("")

        def keep(reply: Reply) -> None:
            calls.remember(EarlyCall(self.plain, asked, sent, position, reply))

        def remember(used: Any, reply: Reply) -> Reply:
            library, conn = unwrapped(used)
            in_django_block = library == "django" and conn.in_atomic_block
            kept = for_later_record(sent, reply, is_uncommitted=in_django_block or is_in_transaction(conn))
            if kept is not None:
                keep(kept)
            elif in_django_block:
                conn.on_commit(partial(keep, reply))
            return reply

        return remember

    async def _send(self, request: Send, conn: Any) -> bool:
        return (await self.submit(request, request, conn=conn)).was_sent

    def _send_sync(self, request: Send, conn: Any) -> bool:
        return self.submit_sync(request, request, conn=conn).was_sent

    async def signal(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """Sends a signal."""
        return await self._send(Send("signal", job_id, (name, value)), conn)

    def signal_sync(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """The synchronous version of `signal`."""
        return self._send_sync(Send("signal", job_id, (name, value)), conn)

    async def send(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """Sends a message."""
        return await self._send(Send("send", job_id, (name, value, key)), conn)

    def send_sync(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """The synchronous version of `send`."""
        return self._send_sync(Send("send", job_id, (name, value, key)), conn)

    async def end_sleeps(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """Ends sleeps."""
        return await self._send(Send("end_sleeps", job_id, (name,)), conn)

    def end_sleeps_sync(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """The synchronous version of `end_sleeps`."""
        return self._send_sync(Send("end_sleeps", job_id, (name,)), conn)

    def find(self, key: Dedupe, *, conn: Any) -> Awaitable[FoundJob | None]:
        """Returns the job that holds a key."""
        return self.backend.find(key, conn=conn)

    def find_sync(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """The synchronous version of `find`."""
        return self.backend.find_sync(key, conn=conn)


def _between_steps() -> tuple[Context | None, StepRun | None]:
    """Returns the job whose task is the caller, unless a step is, and its steps if it has any.

    A suspension runs the task's `finally` blocks. Their calls are left to the run that really leaves the block.
    """
    context = CURRENT.get()
    if context is None or not context._is_in_task():
        return None, None
    run = context._steps_if_any()
    if run is not None and run.current is not None:
        return None, None
    return context, run


async def _awaited[T](work: Awaitable[T]) -> T:
    return await work
