"""Inspects the queue from outside the workers, with plain SQL and through the steps that handlers recorded."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from uuid import UUID

import psycopg
from psycopg.rows import namedtuple_row

from rota.io.postgres.database import statement
from tests.faults.processes import WAIT_S, until
from tests.faults.records import Faults, Step, backdate_interrupted_steps, faults_of, read_steps, runs_of


@dataclass(slots=True)
class Jobs:
    """The jobs of one database.

    Attributes:
        conn: The test's own connection, in autocommit mode.
        records: The folder in which handlers record their steps.
        dsn: The database's address.
    """

    conn: psycopg.Connection[Any]
    records: Path
    dsn: str = ""

    def add(self, kind: str, *, max_tries: int | None = None, delay_s: float = 0, **payload: Any) -> UUID:
        """Enqueues one job through the SQL interface."""
        sql = "SELECT id FROM rota.enqueue(%s, %s, max_tries => %s, delay_s => %s)"
        row = self.conn.execute(sql, (kind, json.dumps(payload), max_tries, delay_s)).fetchone()
        assert row is not None
        found: UUID = row[0]
        return found

    def cancel(self, job_id: UUID) -> None:
        """Cancels a job, as `rota jobs cancel` does."""
        sql = statement("rota.queue.io.sql", "cancel.sql", "rota")
        psycopg.RawCursor(self.conn).execute(sql, ([job_id], "Cancelled by the test", None, False))

    def __getitem__(self, job_id: UUID) -> Any:
        """Returns a job's row, with the database's time in the extra column `now`."""
        with self.conn.cursor(row_factory=namedtuple_row) as cursor:
            row = cursor.execute("SELECT *, now() AS now FROM rota.jobs WHERE id = %s", (job_id,)).fetchone()
        assert row is not None, f"job {job_id} is lost"
        return row

    def wait(self, job_id: UUID, *states: str, timeout_s: float = WAIT_S) -> Any:
        """Waits until a job is in one of these states, and returns its row."""
        return until(
            lambda: (row := self[job_id]).state in states and row,
            what=lambda: f"the job is {' or '.join(states)}; now it is {self[job_id]}",
            timeout_s=timeout_s,
        )

    def steps(self, job_id: UUID, what: str | None = None, *, pid: int | None = None) -> list[Step]:
        """Returns the recorded steps of a job, optionally of one type or one process."""
        return [
            step
            for step in read_steps(self.records)
            if step.job_id == job_id and what in (None, step.what) and pid in (None, step.pid)
        ]

    def until_step(self, job_id: UUID, what: str, *, count: int = 1, pid: int | None = None) -> Step:
        """Waits until a job has recorded `count` steps of a type, and returns the latest."""
        until(
            lambda: len(self.steps(job_id, what, pid=pid)) >= count,
            what=lambda: f"{count} × {what} of the job, which is {self[job_id]}",
        )
        return self.steps(job_id, what, pid=pid)[-1]

    def set_flag(self, name: str) -> None:
        """Creates a flag file that handlers wait for."""
        (self.records / name).touch()

    def clear_flag(self, name: str) -> None:
        """Removes a flag file."""
        (self.records / name).unlink()

    def open(self) -> int:
        """Returns the number of jobs that have not ended."""
        row = self.conn.execute("SELECT count(*) FROM rota.open_jobs").fetchone()
        assert row is not None
        return int(row[0])

    def overlap_s(self) -> float:
        """Returns the total overlap of runs of the same job, as the workers reported it."""
        return reported_overlap_s(self.conn)

    def tries(self, job_id: UUID) -> list[str]:
        """Returns how each stored try of a job ended, in order."""
        rows = self.conn.execute("SELECT ended FROM rota.tries WHERE job_id = %s ORDER BY epoch", (job_id,)).fetchall()
        return [ended for (ended,) in rows]

    def check_runs(self, faults: Faults | None = None) -> None:
        """Fails if two runs of a job overlapped."""
        faults, steps = faults or Faults(), read_steps(self.records)
        backdate_interrupted_steps(steps, faults.pauses)
        found = faults_of(runs_of(steps), faults)
        assert not found, "\n".join(found)


def reported_overlap_s(conn: psycopg.Connection) -> float:
    """Returns the total seconds for which two workers ran the same job at once, according to the stored tries."""
    (total_s,) = conn.execute(
        "SELECT coalesce(sum(rota.overlap_s(job_id, epoch, holder, stopped_at, NULL)), 0) "
        "FROM rota.tries WHERE stopped_at IS NOT NULL"
    ).fetchone()
    return float(total_s)
