"""Jobs on four workers that are killed and suspended at random, while PostgreSQL is restarted once.

No job may be lost, each must end exactly once, its runs must never overlap, and its epochs must increase.

`./dev soak` runs 20,000 jobs. The seed determines the order of the faults, although their timing also depends on the
machine.
"""

import signal
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID

import psutil
import psycopg
import pytest

import rota
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.model.ids import JobId
from rota.queue.job import NewJob
from rota.worker.io.leases.heartbeat import FENCE_EXIT
from tests.faults.conftest import assert_no_internal_errors
from tests.faults.processes import WorkerProcess, Workers, until, was_killed_by_its_watchdog, workers
from tests.faults.records import END, Faults, Pause, Run, backdate_interrupted_steps, faults_of, read_steps, runs_of
from tests.levels import sized

JOBS = {"quick": 18_000, "steady": 600, "plain": 800, "shaky": 400, "doomed": 200}
FEW_JOBS = {"quick": 300, "steady": 300, "plain": 200, "shaky": 60, "doomed": 20}
"""More of these are slow, so that the faults still hit running jobs."""
WORKERS = 4
SUSPENDED_MAX = 2
LEASE_S = 2.0  # As in tests/faults/program.py.
CHAOS_S_MAX = 45.0
DONE_S_MAX = 120.0
"""The timeout after the last fault. Only a failing test uses most of it."""

AUDIT = """
CREATE TABLE audit (id uuid, what text);
CREATE FUNCTION audit_end() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO audit VALUES (NEW.id, 'ended');
    RETURN NULL;
END $$;
CREATE TRIGGER audit AFTER INSERT ON rota.ended_jobs FOR EACH ROW EXECUTE FUNCTION audit_end();
CREATE FUNCTION audit_change() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO audit VALUES (NEW.id, format('%s epoch %s tries %s -> %s epoch %s tries %s of %s', OLD.state,
        OLD.lease_epoch, OLD.tries, NEW.state, NEW.lease_epoch, NEW.tries, NEW.max_tries));
    RETURN NULL;
END $$;
CREATE TRIGGER audit AFTER UPDATE ON rota.open_jobs FOR EACH ROW WHEN (
    NEW.tries > NEW.max_tries
    OR NEW.lease_epoch <> OLD.lease_epoch + (OLD.state = 'queued' AND NEW.state = 'leased')::integer
) EXECUTE FUNCTION audit_change();
"""


@pytest.fixture
def postgres(fast_place: Path) -> Iterator[EmbeddedPostgres]:
    """A server for this test alone, with durable commits."""
    folder = Path(tempfile.mkdtemp(dir=fast_place))
    folder.chmod(0o711)
    with EmbeddedPostgres(folder / "pg") as server:
        yield server


@dataclass
class Chaos:
    """Injects faults into four workers until the jobs have ended."""

    workers: Workers
    postgres: EmbeddedPostgres
    random: Random
    faults: Faults = field(default_factory=Faults)
    counts: Counter[str] = field(default_factory=Counter)
    team: list[WorkerProcess | None] = field(default_factory=list)
    start_again_at: dict[int, float] = field(default_factory=dict)
    resume_at: dict[int, float] = field(default_factory=dict)
    stopped_ns: dict[int, int] = field(default_factory=dict)

    def begin(self) -> None:
        """Starts the workers."""
        self.team = [self.workers.start() for _ in range(WORKERS)]

    def end(self) -> None:
        """Stops the workers, which are idle by now."""
        for worker in self.team:
            assert worker is not None, "all that was killed has been started again"
            until(lambda worker=worker: worker.logged("worker started"), what=worker.tail)
            worker.signal(signal.SIGTERM)
        for worker in self.team:
            assert worker is not None and worker.wait() == 0, worker.tail()

    def act(self) -> None:
        """Injects one random fault."""
        index = self.random.randrange(WORKERS)
        worker = self.team[index]
        if worker is None:
            return
        if self.random.random() < 0.5:
            self._kill(index, worker)
        elif not worker.stopped and len(self.resume_at) < SUSPENDED_MAX:
            self.stopped_ns[index] = time.monotonic_ns()
            worker.stop()
            self.resume_at[index] = time.monotonic() + self.random.uniform(0.3, 1.8 * LEASE_S)
            self.counts["stopped"] += 1

    def repair(self, *, calm: bool = False) -> None:
        """Restarts and resumes the workers that are due for it, or all of them if `calm` is set."""
        now = time.monotonic()
        for index, worker in enumerate(self.team):
            if worker is None:
                if calm or now >= self.start_again_at[index]:
                    self.team[index] = self.workers.start()
            elif worker.stopped:
                if calm or now >= self.resume_at[index]:
                    self._end_of_pause(index, worker)
                    worker.resume()
            elif not worker.is_running:
                self.counts[self._why_it_ended(worker)] += 1
                self.team[index] = self.workers.start()

    def _why_it_ended(self, worker: WorkerProcess) -> str:
        if worker.wait() == FENCE_EXIT:
            return "fenced"  # It exited before the lease of a thread could expire.
        if was_killed_by_its_watchdog(worker, self.faults.pauses):
            return "killed by its watchdog"  # On a busy machine, it could not exit before that lease expired.
        if worker.wait() == -signal.SIGKILL and any(pause.pid == worker.pid for pause in self.faults.pauses):
            return "killed while suspended"  # Its kill timer fired when the lease of a thread expired.
        met_restart = worker.wait() == 1 and "does not answer" in worker.tail()
        assert met_restart, f"a worker ended with {worker.wait()}\n{worker.tail()}"
        return "not started without a database"

    def restart_database(self) -> None:
        """Kills or stops PostgreSQL, at random, and starts it again."""
        if self.random.random() < 0.5:
            assert self.postgres.pid is not None
            server = psutil.Process(self.postgres.pid)
            server.kill()
            server.wait(10)
            self.counts["database killed"] += 1
        else:
            self.postgres.stop()
            self.counts["database stopped"] += 1
        self.postgres.start()

    def _kill(self, index: int, worker: WorkerProcess) -> None:
        self.faults.killed_ns[worker.pid] = time.monotonic_ns()
        if worker.stopped:
            self._end_of_pause(index, worker)
        worker.kill()
        self.team[index] = None
        self.start_again_at[index] = time.monotonic() + self.random.uniform(0.0, 0.6)
        self.counts["killed"] += 1

    def _end_of_pause(self, index: int, worker: WorkerProcess) -> None:
        self.faults.pauses.append(Pause(worker.pid, self.stopped_ns.pop(index), time.monotonic_ns()))
        del self.resume_at[index]


def open_jobs(dsn: str) -> int | None:
    """Returns the number of jobs that have not ended, or None while the database is unavailable."""
    try:
        with psycopg.connect(dsn) as conn:
            return conn.execute("SELECT count(*) FROM rota.open_jobs").fetchone()[0]
    except psycopg.OperationalError:
        return None


def new_jobs(random: Random, jobs: Mapping[str, int]) -> list[NewJob]:
    """Returns the jobs of all kinds, in random order."""
    kinds = [kind for kind, count in jobs.items() for _ in range(count)]
    random.shuffle(kinds)
    return [NewJob(kind=kind, max_tries=2 if kind == "doomed" else 100) for kind in kinds]


@sized("jobs", FEW_JOBS, soak=JOBS)
def test_each_job_finishes_exactly_once(postgres: EmbeddedPostgres, tmp_path: Path, jobs, seed) -> None:
    random = Random(seed)
    dsn = postgres.dsn
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(migrate.script("rota"))
        conn.execute(AUDIT)
    with psycopg.connect(dsn) as conn:
        added = {each.id for each in rota.App(dsn=dsn).sync.enqueue_many(new_jobs(random, jobs), conn=conn)}

    with workers("tests.faults.program:app", tmp_path, dsn=dsn, ROTA_POLL_S="0.5") as team:
        chaos = Chaos(team, postgres, random)
        chaos.begin()
        run(chaos, dsn, total=len(added), enough=lambda: min(chaos.counts["killed"], chaos.counts["stopped"]) >= 3)
        chaos.end()
        print({name: chaos.counts[name] for name in sorted(chaos.counts)})
        assert_no_internal_errors(team)

    steps = read_steps(tmp_path / "records")
    backdate_interrupted_steps(steps, chaos.faults.pauses)
    runs = runs_of(steps)
    print(f"jobs by runs: {sorted(Counter(len(each) for each in runs.values()).items())}")
    assert faults_of(runs, chaos.faults) == []
    with psycopg.connect(dsn) as conn:
        check_table(conn, added, runs, jobs=jobs)


def check_table(
    conn: psycopg.Connection[Any],
    added: set[JobId],
    runs: Mapping[UUID, list[Run]],
    *,
    jobs: Mapping[str, int],
    fail: Collection[str] = ("doomed",),
) -> None:
    """Asserts that each job ended once and in the expected state, and that its runs match its row."""
    ended = Counter(conn.execute("SELECT kind, state FROM rota.jobs").fetchall())
    assert ended == {(kind, "failed" if kind in fail else "done"): count for kind, count in jobs.items()}
    assert conn.execute("SELECT what, count(*) FROM audit GROUP BY what").fetchall() == [("ended", len(added))]
    columns = "id, kind, state, tries, max_tries, lease_epoch, finished_at"
    rows = conn.execute(f"SELECT {columns} FROM rota.jobs").fetchall()
    assert {row[0] for row in rows} == added
    for job_id, kind, state, tries, max_tries, epoch, finished_at in rows:
        assert finished_at is not None and 1 <= tries <= max_tries and tries <= epoch, (job_id, kind)
        assert {run.epoch for run in runs[job_id]} <= set(range(1, epoch + 1)), (job_id, kind)
        if state == "done":
            (last,) = [run for run in runs[job_id] if run.epoch == epoch]
            assert last.steps[-1].what == END, f"{job_id} ({kind}) is done, and its handler did not come to its end"


def run(chaos: Chaos, dsn: str, *, total: int, enough: Callable[[], bool] = lambda: True) -> None:
    """Injects faults until all jobs have ended, and until there have been `enough` faults."""
    began = time.monotonic()
    restarted, next_fault_at, next_check_at, left = False, began + 1.0, began, total
    while not enough() or (left and (time.monotonic() < began + CHAOS_S_MAX or not restarted)):
        now = time.monotonic()
        if now >= next_check_at:
            seen = open_jobs(dsn)
            left = left if seen is None else seen
            next_check_at = now + 0.3
            if left < total * 0.6 and not restarted:
                chaos.restart_database()
                restarted = True
        if now >= next_fault_at:
            chaos.act()
            next_fault_at = now + chaos.random.uniform(0.2, 0.7)
        chaos.repair()
        time.sleep(0.01)
    assert restarted, "the database was never restarted"
    chaos.repair(calm=True)

    def all_ended() -> bool:
        chaos.repair(calm=True)
        return open_jobs(dsn) == 0

    until(all_ended, what=lambda: f"all jobs end\n{chaos.workers.tails()}", timeout_s=DONE_S_MAX, every_s=0.2)
