"""Describes a call of a chunk task as one job, for the code that runs handlers. Pure."""

from collections.abc import Sequence
from functools import reduce

from msgspec import structs

from rota.queue.arguments.metadata import shared_trace
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob


def call_job(jobs: Sequence[ClaimedJob], kind: KindSettings) -> ClaimedJob:
    """Returns the first job, with all of them in `_chunk`, and with the values that apply to the call."""
    first = jobs[0]
    if len(jobs) == 1:
        return structs.replace(first, payload="{}", _chunk=(first,))
    return structs.replace(
        first,
        payload="{}",
        progress=None,
        # A call with several jobs is never a last try.
        tries=1,
        max_tries=2,
        timeout_s=_shortest_timeout_s(jobs, kind),
        trace=_shared_metadata(jobs),
        crashes=max([job.crashes or 0 for job in jobs]) or None,
        _baggage=None,
        _chunk=tuple(jobs),
    )


def _shortest_timeout_s(jobs: Sequence[ClaimedJob], kind: KindSettings) -> float | None:
    """Returns None if no job has a timeout of its own."""
    own = {job.timeout_s for job in jobs}
    if own == {None}:
        return None
    timeouts = [kind.timeout_s if timeout_s is None else timeout_s for timeout_s in own]
    return min(timeout_s for timeout_s in timeouts if timeout_s is not None)


def _shared_metadata(jobs: Sequence[ClaimedJob]) -> str | None:
    """Returns a `trace` with the metadata that all jobs have, and without a trace context."""
    texts = {trace.partition("\n")[2] if trace else "" for trace in {job.trace for job in jobs}}
    if "" in texts:
        return None
    traces: list[str | None] = [f"\n{text}" for text in texts]
    return reduce(shared_trace, traces)
