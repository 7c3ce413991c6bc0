"""Extends the mask of a job to the other jobs whose errors it may quote, such as its children."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from rota.model.ids import JobId
from rota.queue.admin.hidden_fields import JobMask


@dataclass(frozen=True, slots=True)
class MaskedJob:
    """A job with the mask of its own values. `related` has its children and awaited jobs that have failed a try."""

    mask: JobMask
    tenant: str | None
    related: Sequence[JobId] = ()

    @property
    def sources(self) -> list[JobId]:
        """The jobs whose errors it may quote."""
        return [*self.related, *filter(None, [self.mask.failed_job])]


def with_sources(job_id: JobId, jobs: Mapping[JobId, MaskedJob]) -> JobMask:
    """Returns a job's mask with the values of its sources, and of theirs. If one is missing, it hides every text."""
    mask = jobs[job_id].mask
    values: list[str] = []
    pending, seen = [job_id], {job_id}
    while pending:
        job = jobs[pending.pop()]
        for source_id in job.sources:
            source = jobs.get(source_id)
            if source is None or source.mask.values is None:
                return mask.quoting(None)
            # Any payload can name a job, and its mask must not confirm a guess of another tenant's values.
            if source_id == job.mask.failed_job and job.tenant not in (None, source.tenant):
                return mask.quoting(None)
            if source_id not in seen:
                seen.add(source_id)
                pending.append(source_id)
                values += source.mask.values
    return mask.quoting(values)
