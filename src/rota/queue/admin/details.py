"""What one job's page shows: the job, its stored JSON values and its relatives."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import msgspec

from rota.model.ids import BatchId, JobId
from rota.queue.arguments.metadata import metadata_json
from rota.queue.job import JobRow, State

STORED_BYTES_MAX: Final = 64 * 1024
"""A payload or result that takes more bytes in the database is read only on request. Reading 32 MiB takes a second."""
TEXT_CHARS_MAX: Final = 64 * 1024
"""The most characters of a payload or result that are read with its job."""
BATCH_JOBS_MAX: Final = 20_000
"""The most open jobs, and the most ended jobs, of a batch that are counted."""


@dataclass(frozen=True, slots=True)
class StoredJson:
    """A stored JSON value. Unless it is `complete`, `text` is only its beginning, and may be empty."""

    text: str
    complete: bool

    @property
    def indented(self) -> str:
        """The text with one field per line, and every digit as stored. Deeply nested values stay on one line."""
        if not self.complete:
            return self.text
        try:
            text = msgspec.json.format(self.text, indent=2)
        except msgspec.DecodeError, RecursionError:
            return self.text
        return text if len(text) <= 4 * TEXT_CHARS_MAX else self.text


@dataclass(frozen=True, slots=True)
class Relative:
    """A job that another job refers to."""

    id: JobId
    kind: str
    state: State


@dataclass(frozen=True, slots=True)
class BatchSummary:
    """The batch of a job, as far as the viewer may see it.

    Attributes:
        open: Whether it is waiting for some of its jobs to end.
        counts: Its stored jobs by state. Unless `exact`, there are more.
        follow_up: The job that was enqueued when it ended.
    """

    id: BatchId
    open: bool
    counts: Mapping[State, int]
    exact: bool
    follow_up: Relative | None


@dataclass(frozen=True, slots=True)
class JobDetails:
    """A job without anything that the viewer may not see.

    Attributes:
        job: Its row, without payload and result. The ids of its relatives are for `JobInspector`, not for display.
        contents_shown: Whether the viewer may see its payload, metadata, result, progress, log and tracebacks.
    """

    job: JobRow
    contents_shown: bool
    payload: StoredJson | None = None
    result: StoredJson | None = None

    @property
    def progress(self) -> StoredJson | None:
        """The job's stored progress. Its size is limited when it is reported."""
        return None if self.job.progress is None else StoredJson(self.job.progress, complete=True)

    @property
    def metadata(self) -> StoredJson | None:
        """What an enqueue middleware has stored with the job. It is hidden together with the payload."""
        text = metadata_json(self.job.trace) if self.contents_shown else None
        return None if text is None else StoredJson(text, complete=True)


def describe_chunk(size: int | None, size_max: int | None) -> str | None:
    """Describes the chunk in which a job runs, or else the limit on its next one. None means that it has neither."""
    if size is not None:
        return "runs alone" if size == 1 else f"one of {size:,} jobs that were claimed together"
    if size_max is not None:
        return "split off to run alone" if size_max == 1 else f"split to at most {size_max:,} jobs"
    return None


def progress_of(job: JobRow) -> tuple[float | None, str | None]:
    """Returns the fraction and the text that a job last reported."""
    try:
        stored = msgspec.json.decode(job.progress or "{}", type=dict[str, object])
    except msgspec.DecodeError, RecursionError:
        return None, None
    fraction, text = stored.get("fraction"), stored.get("text")
    return (
        float(min(1, max(0, fraction))) if isinstance(fraction, int | float) else None,
        text if isinstance(text, str) else None,
    )
