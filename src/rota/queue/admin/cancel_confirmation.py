"""Keeps a confirmed cancellation or deletion from ending jobs that its confirmation did not include.

The confirmation carries `seen_jobs(plans)`, and the action passes that with its own plans to `is_confirmed`. Each job
has a digest of its own, because the action may end fewer jobs than the user saw, and their states may have changed.
"""

import hashlib
from collections.abc import Sequence
from itertools import batched
from typing import Final

from rota.errors import RotaError
from rota.model.ids import JobId
from rota.queue.admin.actions import CHANGES
from rota.queue.admin.cancel_plan import CancelPlan

SEEN_MAX: Final = 100_000
"""The most digests that fit into a form."""
_DIGEST_CHARS: Final = 8
_ANY: Final = "any"
_PREFIX: Final = "jobs:"


class NotConfirmed(RotaError):
    """An action would end jobs that the user has not confirmed, so it has changed nothing."""

    def __init__(self) -> None:
        super().__init__("This would now also cancel jobs that you had not confirmed, so nothing was changed.")


def seen_jobs(plans: Sequence[CancelPlan]) -> str:
    """Returns a form's value for the jobs that these plans end. A preview that is cut short accepts any dependent."""
    ids = [plan.id for plan in plans if plan.outcome in CHANGES]
    ids += [one.id for plan in plans for one in plan.dependents]
    if len(ids) > SEEN_MAX or any(plan.is_partial for plan in plans):
        return _ANY
    return _PREFIX + "".join(sorted(map(_digest, ids)))


def is_confirmed(seen: str | None, plans: Sequence[CancelPlan]) -> bool:
    """Whether `seen` includes every dependent that these plans cancel. None stands for a caller without a preview."""
    if seen is None or seen == _ANY:
        return True
    digests = {"".join(chars) for chars in batched(seen.removeprefix(_PREFIX), _DIGEST_CHARS, strict=False)}
    return all(_digest(one.id) in digests for plan in plans for one in plan.dependents)


def _digest(job_id: JobId) -> str:
    return hashlib.sha256(job_id.bytes).hexdigest()[:_DIGEST_CHARS]
