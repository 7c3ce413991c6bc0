"""A stored runner job, for the tests of the modules that read one."""

from dataclasses import MISSING, fields
from datetime import UTC, datetime
from uuid import UUID

from rota.runners.records import RunnerJob


def runner_job(**changes):
    """Returns a queued job of the pool with these fields overridden. Its other required fields are None."""
    values = {field.name: None for field in fields(RunnerJob) if field.default is MISSING}
    values |= {
        "id": UUID(int=7),
        "target": "CloudPool",
        "org_id": "acme",
        "job_type": "video.compile",
        "spec": {},
        "state": "queued",
        "created_at": datetime(2026, 1, 2, tzinfo=UTC),
    }
    return RunnerJob(**values | changes)
