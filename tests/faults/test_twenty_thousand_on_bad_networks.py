"""Jobs on four workers whose connections to the database fail in several ways at once.

Connections break, even between a commit and its reply. Two workers are behind a pgbouncer in transaction mode. Backends
are terminated. The database is read-only for a while, as in a failover. The clocks of two workers are off by an hour,
in opposite directions.

The requirements and the sizes are those of `test_twenty_thousand`.
"""

import signal
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import psycopg
import pytest

import rota
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from tests.faults.conftest import assert_no_internal_errors
from tests.faults.jobs import reported_overlap_s
from tests.faults.processes import WorkerProcess, until, workers
from tests.faults.proxy import Proxy, proxy
from tests.faults.records import backdate_interrupted_steps, faults_of, read_steps, runs_of
from tests.faults.test_twenty_thousand import (
    AUDIT,
    FEW_JOBS,
    JOBS,
    WORKERS,
    Chaos,
    check_table,
    new_jobs,
    postgres,
    run,
)
from tests.levels import sized
from tests.poolers import pgbouncer

pytestmark = pytest.mark.ci

__all__ = ["postgres"]

CUT_AFTER_BYTES = 400_000
HOUR_S = 3600


@dataclass
class NetworkChaos(Chaos):
    """Injects faults between the workers and the database."""

    network: Proxy | None = None
    pooled: str = ""
    _read_only: bool = field(default=False)

    def begin(self) -> None:
        """Starts two workers behind the unreliable proxy, and two behind the pooler."""
        self.team = [self._start(number) for number in range(WORKERS)]

    def _start(self, number: int) -> WorkerProcess:
        assert self.network is not None, "a proxy is required"
        clock_s = (HOUR_S, -HOUR_S, 0, 0)[number]
        route = (
            {"ROTA_DSN": self.network.dsn}
            if number % 2 == 0
            else {"ROTA_DSN": self.pooled, "ROTA_POOLER": "transaction"}
        )
        # Each route gets small and large batches.
        limit = (8, 40, 40, 8)[number]
        return self.workers.start(FAULTS_CLOCK_S=str(clock_s), ROTA_LIMIT_QUICK=str(limit), **route)

    def end(self) -> None:
        """Stops the workers, which are idle by now."""

        def all_started() -> bool:
            self.repair(calm=True)
            return all(worker is not None and worker.logged("worker started") for worker in self.team)

        until(all_started, what=self.workers.tails)
        for worker in self.team:
            assert worker is not None and worker.is_running, self.workers.tails()
            worker.signal(signal.SIGTERM)
        for worker in self.team:
            assert worker is not None and worker.wait() == 0, worker.tail()

    def act(self) -> None:
        """Injects one random fault."""
        assert self.network is not None, "a proxy is required"
        fault = self.random.choice(("cut", "terminate"))
        self.counts[fault] += 1
        if fault == "cut":
            self.network.cut()
        else:
            self._execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                " WHERE datname = current_database() AND pid <> pg_backend_pid() AND random() < 0.5"
            )

    def repair(self, *, calm: bool = False) -> None:
        """Makes the database writable again after a while.

        Also restarts workers that a fault has kept from starting or from renewing a lease, as their supervisor would.
        """
        for number, worker in enumerate(self.team):
            if worker is None or worker.is_running:
                continue
            if worker.logged("worker started"):
                self.counts[self._why_it_ended(worker)] += 1
            else:
                assert "The database at" in worker.tail(), worker.tail()
                self.counts["not started on a bad network"] += 1
            self.team[number] = self._start(number)
        if self._read_only and (calm or self.random.random() < 0.01):
            self._read_only = False
            self._execute("ALTER SYSTEM RESET default_transaction_read_only", "SELECT pg_reload_conf()")

    def restart_database(self) -> None:
        """Makes the database read-only instead of restarting it."""
        self._read_only = True
        self._execute("ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
        self.counts["read-only"] += 1

    def _execute(self, *statements: str) -> None:
        with psycopg.connect(self.postgres.dsn, autocommit=True) as conn:
            for sql in statements:
                conn.execute(sql)


@pytest.mark.timeout(600)
@sized("jobs", FEW_JOBS, soak=JOBS)
def test_each_job_ends_once_on_bad_networks(postgres: EmbeddedPostgres, tmp_path: Path, jobs, seed) -> None:
    random = Random(seed)
    dsn = postgres.dsn
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(migrate.script("rota"))
        conn.execute(AUDIT)
    with psycopg.connect(dsn) as conn:
        added = {each.id for each in rota.App(dsn=dsn).sync.enqueue_many(new_jobs(random, jobs), conn=conn)}
    with (
        proxy(dsn, cut_after=CUT_AFTER_BYTES, random=Random(random.random())) as network,
        pgbouncer(dsn, tmp_path / "pooler", connections=8) as pooled,
        workers("tests.faults.program:app", tmp_path, dsn=dsn, ROTA_POLL_S="0.5") as team,
    ):
        chaos = NetworkChaos(team, postgres, random, network=network, pooled=pooled)
        chaos.begin()
        run(chaos, dsn, total=len(added), enough=lambda: network.cuts >= 3)
        chaos.end()
        print(dict(chaos.counts), "cuts", network.cuts)
        assert_no_internal_errors(team)
    steps = read_steps(tmp_path / "records")
    backdate_interrupted_steps(steps, chaos.faults.pauses)
    runs = runs_of(steps)
    assert faults_of(runs, chaos.faults) == []
    with psycopg.connect(dsn) as conn:
        check_table(conn, added, runs, jobs=jobs)
        assert reported_overlap_s(conn) == 0, "the workers reported an overlap"
