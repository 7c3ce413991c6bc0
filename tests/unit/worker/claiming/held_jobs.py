"""Claimed jobs for the tests of the claim planner."""

from uuid import uuid4

from rota.model.lease import Lease
from rota.queue.job import ClaimedJob


def job(kind, priority=0, *, payload="{}", queue=None):
    return ClaimedJob(Lease(uuid4(), 1), kind, None, payload, priority, 1, 3, 0.0, 0.0, None, None, None, _queue=queue)
