"""The context of one call of a chunk task. It is the same for every number of items."""

from operator import attrgetter
from typing import Any, Final, Never, cast

from rota.errors import StepError
from rota.model.ids import JobId
from rota.queue.job import ClaimedJob
from rota.worker.chunks.call_reads import CallReads
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.execution.host import Host

_OF_ONE_JOB: Final = frozenset({"id", "tries", "priority", "payload", "progress", "run_after", "created_at"})
_USE_THE_ITEM: Final = "Put the values that the task needs into the item."


class _SharedFields:
    """`ctx.job` in a chunk task: it has `task` and `tenant`, and refuses the fields in which the jobs differ."""

    def __init__(self, job: ClaimedJob) -> None:
        self._job = job

    def __getattr__(self, name: str) -> Any:
        if name in _OF_ONE_JOB:
            raise _refusal(self._job.kind, f"ctx.job.{name}", _USE_THE_ITEM)
        return getattr(self._job, name)


class _CheckedFields:
    """`ctx.job` in a middleware, if the call has several jobs. Reading a field in which they differ ends the call."""

    def __init__(self, job: ClaimedJob, reads: CallReads) -> None:
        self._job = job
        self._reads = reads

    def __getattr__(self, name: str) -> Any:
        # An enqueue that inherits the tenant reads the lease, and any job of the call will do for that.
        is_internal = name == "lease" or name.startswith("_")
        return getattr(self._job, name) if is_internal else self._reads.field(name)

    def __repr__(self) -> str:
        """Does not raise, because a debugger or an error report may print any object."""
        return f"<{len(self._job._chunk or ())} jobs of {self._job.kind!r}>"


class _CallContext(Context):
    """A context without steps, whose first job stands for the call."""

    __slots__ = ()

    def _start_steps(self) -> Never:
        raise _refusal(self.job.kind, "steps")

    def _steps_if_any(self) -> None:
        return None

    def _is_in_task(self) -> bool:
        """Returns False, so that no enqueue is recorded with a job, and no command suspends one."""
        return False


def _of_whole_call(name: str) -> Any:
    return property(attrgetter(f"_whole.{name}"))


class ChunkContext(_CallContext):
    """Refuses what belongs to one job. Its job is from `call_job`, and its payload is the list of decoded payloads.

    A middleware serves all tasks, so it may read every field, and gets the value of each job.
    """

    __slots__ = ("_reads", "_whole")

    def __init__(self, job: ClaimedJob, payload: Any, host: Host) -> None:
        self._whole = _CallContext(job, payload, host)
        self._reads = CallReads(job._chunk or (job,))
        self._in_middleware = False
        self.payload = payload
        self._host = host

    log = _of_whole_call("log")
    progress = _of_whole_call("progress")
    connection = _of_whole_call("connection")
    exec = _of_whole_call("exec")
    run = _of_whole_call("run")
    run_sync = _of_whole_call("run_sync")
    session = _of_whole_call("session")
    _owner = _of_whole_call("_owner")
    _encode_own_payload = _of_whole_call("_encode_own_payload")

    @property
    def job(self) -> ClaimedJob:  # type: ignore[override]
        """The fields that all jobs of the call share."""
        job = self._whole.job
        if not self._in_middleware:
            return cast("ClaimedJob", _SharedFields(job))
        first, *others = job._chunk or (job,)
        return cast("ClaimedJob", _CheckedFields(job, self._reads)) if others else first

    @property
    def id(self) -> JobId:
        """Refuses the ID, except to a middleware."""
        if not self._in_middleware:
            raise _refusal(self.job.kind, "ctx.id", _USE_THE_ITEM)
        return self.job.id

    @property
    def metadata(self) -> dict[str, Any]:
        """The metadata of all jobs of the call. Reading an entry on which they differ ends the call."""
        return cast("dict[str, Any]", self._reads.metadata())

    def _has_several_jobs(self) -> bool:
        return len(self._whole.job._chunk or ()) > 1

    def enqueue(self, *_args: Any, **_options: Any) -> Never:
        """Refuses a follow-up job."""
        raise _refusal(self.job.kind, "ctx.enqueue", "Enqueue the job with its task's enqueue or aenqueue.")

    def finish_with(self, *_args: Any, **_options: Any) -> Never:
        """Refuses to write a success."""
        raise _refusal(self.job.kind, "ctx.finish_with", "Make the writes idempotent, as with an upsert.")

    def emit(self, *_args: Any, **_options: Any) -> Never:
        """Refuses a stream item."""
        raise _refusal(self.job.kind, "ctx.emit", "Return the value as the item's entry.")

    def batch_results(self) -> Never:
        """Refuses to read a batch."""
        raise _refusal(self.job.kind, "ctx.batch_results")

    def workspace(self, *_args: Any, **_options: Any) -> Never:
        """Refuses a workspace."""
        raise _refusal(self.job.kind, "ctx.workspace")


def _refusal(kind: str, what: str, advice: str = "Use @app.task for this work.") -> StepError:
    return StepError(f"The chunk task {kind!r} cannot use {what}, because each call serves several jobs. {advice}")
