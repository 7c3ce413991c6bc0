"""Masks the errors that a search or an error group compares, so that neither confirms a guess of a hidden value."""

from collections.abc import Mapping, Sequence
from itertools import batched

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.hidden_fields import HiddenFields
from rota.queue.admin.io.masks import JOBS_MAX, JobMasks


async def masked_errors(
    database: Database, hidden: Sequence[str], errors: Mapping[JobId, str], *, whole: bool = True
) -> dict[JobId, str]:
    """Returns the error of each job without the values of the fields that `hidden` names.

    Without `whole`, that of a large job is `NOT_EXAMINED`.
    """
    masked: dict[JobId, str] = {}
    for ids in batched(errors, JOBS_MAX, strict=False):
        masks = await JobMasks.on(database, HiddenFields(hidden)).of_errors(ids, whole=whole)
        masked |= {job_id: masks[job_id].text(errors[job_id]) for job_id in ids}
    return masked
