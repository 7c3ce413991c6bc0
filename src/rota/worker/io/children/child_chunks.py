"""A child process's part of a chunk task's call: it decodes the items, and describes the entries."""

from collections.abc import Callable, Sequence
from typing import Any

from msgspec import structs

from rota.errors import PayloadError
from rota.queue.job import ClaimedJob
from rota.worker.children.child_messages import Run, RunEnded
from rota.worker.chunks.entries import is_error
from rota.worker.completions import transitions
from rota.worker.io.children import child_reports
from rota.worker.io.children.child_host import ChildHost
from rota.worker.io.failure_reports import FailureReport


def decode_items(request: Run, jobs: Sequence[ClaimedJob], host: ChildHost) -> tuple[list[Any], dict[int, RunEnded]]:
    """Returns the payloads, and by position the reports of the jobs whose payloads do not fit."""
    payloads, rejected = [], {}
    for index, job in enumerate(jobs):
        try:
            payloads.append(host.decode_payload(job))
        except PayloadError as error:
            rejected[index] = transitions.payload_report(job, error, kind=host.handler.kind)
        except Exception as error:
            rejected[index] = _for_job(child_reports.raised, request, job, host, error)
    return payloads, rejected


def report_entries(request: Run, jobs: Sequence[ClaimedJob], host: ChildHost, entries: Sequence[Any]) -> RunEnded:
    """Returns the final message of a call that has returned an entry for each job."""
    pairs = zip(jobs, entries, strict=True)
    return RunEnded(
        entries=tuple([None if entry is None else _entry(request, job, host, entry) for job, entry in pairs])
    )


def _entry(request: Run, job: ClaimedJob, host: ChildHost, entry: Any) -> RunEnded | str | None:
    if isinstance(entry, BaseException):
        return _for_job(child_reports.raised if is_error(entry) else child_reports.returned, request, job, host, entry)
    try:
        ended = child_reports.returned(request, host, None, entry)
    except Exception as error:
        return _for_job(child_reports.raised, request, job, host, error)
    return ended.result if ended.error is None and ended.result_notes is None else ended


def _for_job(
    describe: Callable[[Run, ChildHost, FailureReport | None, Any], RunEnded],
    request: Run,
    job: ClaimedJob,
    host: ChildHost,
    value: Any,
) -> RunEnded:
    """Logs and reports a failure under the name of one job."""
    own = structs.replace(request, job=job)
    return describe(own, host, child_reports.new_report(own, host), value)
