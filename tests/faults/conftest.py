"""Fixtures for the fault tests.

- `jobs`: the queue of a fresh database, inspected from outside the workers.
- `team`: starts workers for `tests.faults.troubles` on that database. They are killed after the test, which fails if
  one logged an internal error.
"""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from tests.faults.jobs import Jobs
from tests.faults.processes import Workers, workers

PROGRAM = "tests.faults.troubles:app"
BUGS = ("a loop of the worker failed", "heartbeats failed", "Task exception was never retrieved")
"""The log events that indicate an unexpected error in a worker."""


@pytest.fixture
def jobs(migrated_dsn: str, tmp_path: Path) -> Iterator[Jobs]:
    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        yield Jobs(conn, tmp_path / "records", migrated_dsn)


@pytest.fixture
def team(migrated_dsn: str, tmp_path: Path) -> Iterator[Workers]:
    with workers(PROGRAM, tmp_path, dsn=migrated_dsn, ROTA_POLL_S="0.2", ROTA_STOP_GRACE_S="20") as made:
        yield made
    assert_no_internal_errors(made)


def assert_no_internal_errors(team: Workers) -> None:
    """Fails if a worker logged an unexpected error."""
    for worker in team.started:
        log = worker.log.read_text(errors="replace")
        assert not any(bug in log for bug in BUGS), f"{worker.log.name} logged an internal error:\n{log[-5000:]}"
