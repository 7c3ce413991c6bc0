"""Jobs on four workers, including some jobs that never stop voluntarily.

The bad jobs block the event loop, loop forever in a thread, or run in a child process that ignores SIGTERM and has a
grandchild in a new session. Their workers repeatedly exit before a lease can expire.

Beyond the requirements of `test_twenty_thousand`, the good jobs must lose no try to the bad ones, the bad ones must end
as expected, and no process may be left running.
"""

import signal
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID

import psycopg
import pytest
from msgspec import structs

import rota
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.worker.io.leases.heartbeat import FENCE_EXIT
from tests.faults.conftest import assert_no_internal_errors
from tests.faults.jobs import reported_overlap_s
from tests.faults.processes import until, was_killed_by_its_watchdog, workers
from tests.faults.records import Run, faults_of, read_steps, runs_of
from tests.faults.test_twenty_thousand import AUDIT, Chaos, check_table, new_jobs, postgres, run
from tests.levels import sized

pytestmark = pytest.mark.ci

__all__ = ["postgres"]

BAD = ("blocker", "endless", "parent")
JOBS = {"good": 19_000, "good_thread": 984, "blocker": 5, "endless": 5, "parent": 6}
FEW_JOBS = {"good": 500, "good_thread": 100, "blocker": 2, "endless": 2, "parent": 2}
UNLUCKY_MAX = 20
"""How many good jobs may lose a try that has started: those of one worker that its watchdog kills."""
WITHIN_S = 6.0
"""The jobs become due within this time, so that the bad ones coincide with good ones."""


@dataclass
class Bad(Chaos):
    """Injects no faults, because the jobs cause them."""

    def act(self) -> None:
        """Does nothing."""

    def restart_database(self) -> None:
        """Leaves the database running."""

    def end(self) -> None:
        """Stops the workers. One may be about to exit, if its last job is a bad one."""
        for worker in self.team:
            assert worker is not None, "nobody was killed"
            until(lambda worker=worker: worker.logged("worker started") or not worker.is_running, what=worker.tail)
            worker.signal(signal.SIGTERM)
        for worker in self.team:
            assert worker is not None, "nobody was killed"
            assert worker.wait() in (0, FENCE_EXIT) or was_killed_by_its_watchdog(worker), worker.tail()


@pytest.mark.timeout(600)
@sized("counts", FEW_JOBS, soak=JOBS)
def test_each_job_finishes_exactly_once_beside_bad_jobs(
    postgres: EmbeddedPostgres, tmp_path: Path, counts, seed
) -> None:
    random = Random(seed)
    dsn = postgres.dsn
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(migrate.script("rota"))
        conn.execute(AUDIT)
    jobs = [
        structs.replace(job, max_tries=1 if job.kind in BAD else 100, delay_s=random.uniform(0, WITHIN_S))
        for job in new_jobs(random, counts)
    ]
    with psycopg.connect(dsn) as conn:
        added = {each.id for each in rota.App(dsn=dsn).sync.enqueue_many(jobs, conn=conn)}
    with workers("tests.faults.bad_program:app", tmp_path, dsn=dsn, ROTA_POLL_S="0.5") as team:
        bad = Bad(team, postgres, random)
        bad.begin()
        run(bad, dsn, total=len(added))
        bad.end()
        assert_no_internal_errors(team)
        until(lambda: not team.running(), what=lambda: f"nothing is left: {team.running()}")
    runs = runs_of(read_steps(tmp_path / "records"))
    assert faults_of(runs, bad.faults) == []
    with psycopg.connect(dsn) as conn:
        check_table(conn, added, runs, jobs=counts, fail=BAD)
        gave_back = not any(worker.logged("could not be given back") for worker in team.started)
        check_tries(conn, runs, counts, gave_back=gave_back)
        assert reported_overlap_s(conn) == 0, "the workers reported an overlap"
    print(dict(bad.counts))
    assert sum(bool(worker.logged("this process ends")) for worker in team.started) >= counts["blocker"] // 2 + 1


def check_tries(conn: psycopg.Connection[Any], runs: Mapping[UUID, list[Run]], counts, *, gave_back: bool) -> None:
    """Checks how the stored tries ended. `gave_back` means that all final writes succeeded in time."""
    rows = conn.execute(
        "SELECT j.kind, t.ended, count(*) FROM rota.tries AS t JOIN rota.jobs AS j ON j.id = t.job_id GROUP BY 1, 2"
    ).fetchall()
    ends: dict[str, Counter[str]] = {kind: Counter() for kind in JOBS}
    for kind, how, count in rows:
        ends[kind][how] = count
    print(ends)
    # After a lost try, a job of any kind is a suspect and runs in a child process. If a child's exit is noticed late,
    # its worker is fenced.
    for kind in BAD:
        assert ends[kind].keys() <= {"killed", "stopped", "fenced", "given_back", "lost"}
    stopped = conn.execute("SELECT job_id, epoch FROM rota.tries WHERE ended = 'stopped'").fetchall()
    began = {(job_id, run.epoch) for job_id in runs for run in runs[job_id]}
    assert not began & set(stopped), "only a child that took as long as its lease to start is stopped"
    for kind in ("good", "good_thread"):
        assert ends[kind].keys() <= {"done", "stopped", "given_back", "lost"}
    if gave_back:
        for kind in ("blocker", "endless"):
            assert counts[kind] - ends[kind]["lost"] <= ends[kind]["fenced"] <= counts[kind]
        # At any exit, a claim can execute after the final writes. Its jobs are lost before they start.
        lost = conn.execute(
            "SELECT t.job_id, t.epoch FROM rota.tries AS t JOIN rota.jobs AS j ON j.id = t.job_id "
            "WHERE t.ended = 'lost' AND j.tries > 1"
        ).fetchall()
        print(f"{len(lost)} lost tries, of which {len(began & set(lost))} had started")
        assert len(began & set(lost)) <= UNLUCKY_MAX, "the bad ones cost the good ones their tries"
