"""Claimed jobs for the tests of the claim planner."""

from uuid import uuid4

from msgspec import structs

from rota.model.lease import Lease
from rota.queue.job import ClaimedJob


def job(kind, priority=0, *, payload="{}", queue=None, **fields):
    plain = ClaimedJob(Lease(uuid4(), 1), kind, None, payload, priority, 1, 3, 0.0, 0.0, None, None, None, _queue=queue)
    return structs.replace(plain, **fields) if fields else plain


def jobs_of(kinds, priority=0, **fields):
    """Returns one job for each letter of `kinds`."""
    return [job(kind, priority, **fields) for kind in kinds]


def by_kind(jobs):
    return {one.kind: [other for other in jobs if other.kind == one.kind] for one in jobs}
