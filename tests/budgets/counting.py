"""Counts the work of a workload, on a PostgreSQL server that does nothing else."""

import asyncio
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg

from rota.io.postgres.database import Target
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.io.postgres.migrate import up
from tests.budgets.workloads import WORKLOADS, Work
from tests.pages import ROOT
from tests.postgres_servers import Server, connect_admin, server_binaries

TIMEOUT_S = 300
QUIET = {"autovacuum": "off", "full_page_writes": "off", "checkpoint_timeout": "1d"}
# The jobs are long due, because a claim cursor never passes those of the last second.
BACKLOG = """
    SELECT rota.enqueue('task' || mod(i, %s), jsonb_build_object('number', i),
                        run_after => now() - interval '1 hour' + i * interval '1 ms')
    FROM generate_series(1, %s::integer) AS i"""
ALONE = "SELECT count(*) = 1 FROM pg_stat_activity WHERE datname = current_database()"
BUFFERS = """
    SELECT sum(pg_stat_get_blocks_fetched(oid))::bigint FROM pg_class WHERE relnamespace = 'rota'::regnamespace"""
WAL_BYTES = "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint"


@contextmanager
def quiet_server(name: str, place: Path) -> Iterator[Server]:
    """Runs a new server. On a shared one, other transactions would write WAL and keep dead rows from being pruned."""
    binaries = server_binaries(name)
    with EmbeddedPostgres(place / f"quiet-{name}", binaries=binaries, settings=QUIET, fsync=False) as postgres:
        server = Server(name, binaries, postgres, lambda dsn: asyncio.run(up(Target(dsn))), connect_admin(postgres.dsn))
        try:
            yield server
        finally:
            server.admin.close()


def count(server: Server, name: str) -> Work:
    """Runs a workload in a new process and a new database."""
    workload = WORKLOADS[name]
    with server.database(template=server.template()) as dsn, psycopg.connect(dsn, autocommit=True) as observer:
        if workload.backlog:
            with psycopg.connect(dsn) as producer:
                producer.execute(BACKLOG, (workload.kinds, workload.jobs))
        buffers = buffers_read(observer, dsn)
        wal_bytes = value(observer, WAL_BYTES)
        calls, statements, files = run_program(name, dsn)
        wal_bytes = value(observer, WAL_BYTES) - wal_bytes
        buffers = buffers_read(observer, dsn) - buffers
        states = observer.execute("SELECT state, count(*) FROM rota.jobs GROUP BY 1").fetchall()
    assert states == [("done" if workload.backlog else "queued", workload.jobs)], states
    return Work(*(float(f"{total / workload.units:.4g}") for total in (calls, statements, buffers, wal_bytes)), files)


def run_program(name: str, dsn: str) -> list[int]:
    inherited = {variable: text for variable, text in os.environ.items() if not variable.startswith("ROTA_")}
    printed = subprocess.check_output(
        [sys.executable, "-m", "tests.budgets.program", name],
        cwd=ROOT,
        env={**inherited, "ROTA_DSN": dsn, "PYTHONHASHSEED": "0"},
        timeout=TIMEOUT_S,
    )
    return [int(number) for number in printed.split()]


def buffers_read(observer: psycopg.Connection, dsn: str) -> int:
    """Returns how often other connections have accessed a page of Rota's tables and indexes, once they have ended."""
    wait_until(observer, ALONE)
    # PostgreSQL 14 publishes their counts late, but in order.
    with psycopg.connect(dsn) as last:
        last.execute("DROP TABLE IF EXISTS marker; CREATE TABLE marker AS SELECT 1")
    wait_until(observer, "SELECT pg_stat_get_tuples_inserted('marker'::regclass) = 1")
    return value(observer, BUFFERS)


def wait_until(observer: psycopg.Connection, query: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not value(observer, query):
        assert time.monotonic() < deadline, query
        time.sleep(0.02)


def value(observer: psycopg.Connection, query: str):
    return observer.execute(query).fetchone()[0]
