"""`JoiningBackend`, which applies the rule of `joining` to the calls that have their own code for a `conn`."""

from collections.abc import Callable, Sequence
from functools import partial, partialmethod
from typing import Any

from rota.model.ids import JobId
from rota.queue.client.io import joining
from rota.queue.client.io.backend import DatabaseBackend
from rota.queue.client.io.routing import Router
from rota.queue.job import MESSAGE_KIND, Dedupe, NewJob
from rota.queue.recorded_calls import Emit, Enqueue, RecordedCall, Request, Send
from rota.queue.schedules import GetSchedule, ListSchedules, ScheduleRequest


class JoiningBackend:
    """The methods of a `Backend` that take `conn`, with the framework's open transaction as its default.

    It stands behind the enqueue middleware, which therefore runs in the caller's thread or event loop.
    """

    def __init__(self, backend: Any) -> None:
        self._backend = backend

    async def _connection(self, request: Request | ScheduleRequest) -> Any:
        return joining.connection_to(await self._destination(request))

    async def _destination(self, request: Request | ScheduleRequest) -> DatabaseBackend:
        router: Router | DatabaseBackend = self._backend
        if not isinstance(router, Router):
            return router
        match request:
            case Enqueue():
                return router._batch_backend(request.jobs, request.then, None)
            case Send():
                return await router.with_job(request.job_id)
            case Emit():
                return router._backend_for([], None)
            case _:
                return router._schedule_backend(request, None)

    async def connection_for(self, request: Request) -> Any:
        """Returns the connection whose transaction a request joins, or None."""
        if _is_from_celery(request):
            return None
        found = await joining.attempt(partial(self._connection, request), is_write=True)
        return found and found[0]

    def connection_for_sync(self, request: Request | ScheduleRequest) -> Any:
        """The synchronous version of `connection_for`."""
        if _is_from_celery(request):
            return None
        found = joining.attempt_sync(partial(self._connection, request), is_write=_is_write(request))
        return found and found[0]

    def _call_sync(self, method: str, request: Any, *args: Any, conn: Any, **options: Any) -> Any:
        conn = self.connection_for_sync(request) if conn is None else conn
        return getattr(self._backend, f"{method}_sync")(*args, conn=conn, **options)

    async def _call(self, method: str, request: Any, *args: Any, conn: Any, **options: Any) -> Any:
        blocking: Callable[..., Any] = getattr(self._backend, f"{method}_sync")

        async def joined() -> Any:
            return blocking(*args, conn=await self._connection(request), **options)

        may_join = conn is None and not _is_from_celery(request)
        if may_join and (done := await joining.attempt(joined, is_write=_is_write(request))):
            return done[0]
        return await getattr(self._backend, method)(*args, conn=conn, **options)

    def _add(self, call: Callable[..., Any], method: Any, jobs: NewJob | Sequence[NewJob], **options: Any) -> Any:
        request = Enqueue(method, [jobs] if isinstance(jobs, NewJob) else jobs, options.get("then"))
        return call(self, method, request, jobs, **options)

    enqueue = partialmethod(_add, _call, "enqueue")
    enqueue_many = partialmethod(_add, _call, "enqueue_many")
    enqueue_batch = partialmethod(_add, _call, "enqueue_batch")
    enqueue_sync = partialmethod(_add, _call_sync, "enqueue")
    enqueue_many_sync = partialmethod(_add, _call_sync, "enqueue_many")
    enqueue_batch_sync = partialmethod(_add, _call_sync, "enqueue_batch")

    def _send(self, call: Callable[..., Any], method: Any, job_id: JobId, *args: Any, conn: Any) -> Any:
        return call(self, method, Send(method, job_id, args), job_id, *args, conn=conn)

    signal = partialmethod(_send, _call, "signal")
    send = partialmethod(_send, _call, "send")
    end_sleeps = partialmethod(_send, _call, "end_sleeps")
    signal_sync = partialmethod(_send, _call_sync, "signal")
    send_sync = partialmethod(_send, _call_sync, "send")
    end_sleeps_sync = partialmethod(_send, _call_sync, "end_sleeps")

    async def once(self, request: Request, call: RecordedCall, *, conn: Any) -> Any:
        """Makes and records a request between steps, in the transaction that the request itself joins."""
        return await self._call("once", request, request, call, conn=conn)

    def once_sync(self, request: Request, call: RecordedCall, *, conn: Any) -> Any:
        """The synchronous version of `once`."""
        return self._call_sync("once", request, request, call, conn=conn)

    async def schedules(self, request: ScheduleRequest, *, conn: Any) -> Any:
        """Reads or changes stored schedules."""
        return await self._call("schedules", request, request, conn=conn)

    def schedules_sync(self, request: ScheduleRequest, *, conn: Any) -> Any:
        """The synchronous version of `schedules`."""
        return self._call_sync("schedules", request, request, conn=conn)

    async def find(self, key: Dedupe, *, conn: Any) -> Any:
        """Returns the job that holds a key."""
        work = partial(self._backend.find, key, conn=conn)
        done = await joining.attempt(work, is_write=False) if conn is None else None
        return done[0] if done else await work()

    def find_sync(self, key: Dedupe, *, conn: Any) -> Any:
        """The synchronous version of `find`."""
        work = partial(self._backend.find, key, conn=None)
        done = joining.attempt_sync(work, is_write=False) if conn is None else None
        return done[0] if done else self._backend.find_sync(key, conn=conn)


def _is_write(request: Request | ScheduleRequest) -> bool:
    return not isinstance(request, GetSchedule | ListSchedules)


def _is_from_celery(request: Request | ScheduleRequest) -> bool:
    """Celery's transport chooses the connection when a task is sent, which may be long before its batch is added."""
    if not isinstance(request, Enqueue):
        return False
    return any(job._execution_id is not None or job.kind == MESSAGE_KIND for job in request.jobs[:1])
