"""What one call reads of its jobs: `ctx.metadata`, and in a middleware the fields of `ctx.job`. Pure.

The call may read each entry or field that all its jobs share. Any other read ends it, and the splitter calls the task
again for each group of jobs that agree. So jobs that differ share a call for as long as no code depends on it.
"""

from collections.abc import Hashable, Iterable, MutableMapping, Sequence
from typing import Any, Never

from rota.queue.arguments.metadata import entry_json, sent_metadata
from rota.queue.job import ClaimedJob
from rota.queue.payloads.writer import write_result
from rota.worker.children.child_messages import RunEnded


class JobsDiffer(BaseException):
    """Ends a call that has read a value on which its jobs differ. `except Exception` does not catch it."""


def groups_of(jobs: Iterable[ClaimedJob], key: str | None, field: str | None = None) -> list[list[ClaimedJob]]:
    """Groups jobs by a field, or else by one entry of their metadata, or by all of it if `key` is None too."""
    groups: dict[Hashable, list[ClaimedJob]] = {}
    for job in jobs:
        groups.setdefault(_value_of(job, key, field), []).append(job)
    return list(groups.values())


def _value_of(job: ClaimedJob, key: str | None, field: str | None) -> Hashable:
    if field is not None:
        value: Hashable = getattr(job, field)
        return value
    return (job.trace or "").partition("\n")[2] if key is None else entry_json(job.trace, key)


def read_of(report: RunEnded) -> str:
    """Returns the expression whose value has regrouped a call."""
    if report.regroup_field is not None:
        return f"ctx.job.{report.regroup_field}"
    return "ctx.metadata" if report.regroup_key is None else f"ctx.metadata[{report.regroup_key!r}]"


class CallReads:
    """The reads of one call.

    Attributes:
        regroup: How the call ends, once it has read something that differs. It counts even if the exception is caught.
        has_returned: Whether only middleware is left to run. A read then gets the first job's value, and ends nothing.
        saw_only_first: Whether such a read has hidden the values of other jobs. See `chunk_middleware.py`.
    """

    def __init__(self, jobs: Sequence[ClaimedJob]) -> None:
        self._jobs = jobs
        self._is_mixed = False
        self._shared: set[str | None] = set()
        self.regroup: RunEnded | None = None
        self.has_returned = self.saw_only_first = False

    def metadata(self) -> Any:
        """Returns the value of `ctx.metadata`. It is a plain dict if the jobs have the same metadata."""
        self._is_mixed = self._is_mixed or self.differs(None)
        return _MixedMetadata(self) if self._is_mixed and not self.has_returned else self.read(None)

    def differs(self, key: str | None) -> bool:
        """Returns whether the jobs differ on an entry, or on any if `key` is None."""
        if key not in self._shared and len(groups_of(self._jobs, key)) > 1:
            return True
        self._shared.add(key)
        return False

    def read(self, key: str | None) -> dict[str, Any]:
        """Returns metadata in which this entry is right for all jobs. Raises `JobsDiffer` if there is none."""
        if self.differs(key):
            self._read_differing(key)
        return sent_metadata(self._jobs[0].trace)

    def field(self, name: str) -> Any:
        """Returns a field that all jobs share. Raises `JobsDiffer` if they do not."""
        if len(groups_of(self._jobs, None, name)) > 1:
            self._read_differing(None, field=name)
        return getattr(self._jobs[0], name)

    def _read_differing(self, key: str | None, *, field: str | None = None) -> None:
        if self.has_returned:
            self.saw_only_first = True
            return
        self.record(key, field=field)
        raise JobsDiffer

    def record(self, key: str | None, *, field: str | None = None) -> None:
        """Records a read of something that differs. The first one counts."""
        self.regroup = self.regroup or RunEnded(regroups=True, regroup_key=key, regroup_field=field)

    def check(self, entries: Sequence[Any] = ()) -> None:
        """Raises `JobsDiffer` again if the call has caught it, or if its entries contain the metadata."""
        if self._is_mixed and self.regroup is None and not all(map(_can_store, entries)):
            self.record(None)
        if self.regroup is not None:
            raise JobsDiffer


def _can_store(entry: Any) -> bool:
    try:
        if entry is not None and not isinstance(entry, BaseException):
            write_result(entry)
    except Exception:
        return False
    return True


class _MixedMetadata(MutableMapping[str, Any]):
    """It is no subclass of `dict`, because an encoder written in C would read one without calling its methods."""

    def __init__(self, reads: CallReads) -> None:
        self._reads = reads

    def __getitem__(self, key: str) -> Any:
        if not isinstance(key, str):
            raise KeyError(key)
        return self._reads.read(key)[key]

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """`isinstance` and `json.dumps` use this. It does not raise, because a profiler may inspect any object."""
        self._reads.record(None)
        return dict

    def _read_all(self, *_args: Any) -> Never:
        self._reads.record(None)
        raise JobsDiffer

    __iter__ = __len__ = _read_all
    copy = __setitem__ = __delitem__ = __or__ = __ror__ = __ior__ = __repr__ = __reduce_ex__ = _read_all
