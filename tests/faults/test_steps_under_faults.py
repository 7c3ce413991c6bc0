"""Jobs with steps, children and signals, on workers that are killed and suspended, while PostgreSQL is restarted.

The evidence does not come from Rota's table of steps: it is the tokens that the steps wrote to files, the application's
own table, and the jobs' results. No wait has a timeout, so a lost signal or wake-up leaves its job unfinished.

The seed determines the order of the faults.
"""

import signal
import time
from collections import Counter, defaultdict
from contextlib import suppress
from random import Random

import psycopg
import pytest
from psycopg.types.json import Jsonb

import rota
from rota.io.postgres import migrate
from tests.faults import steps_program as program
from tests.faults.conftest import assert_no_internal_errors
from tests.faults.processes import was_killed_by_its_watchdog, workers
from tests.faults.steps_program import BY_CHILD, CRASHES, EARLY, LATE, RAN, RECEIVED, approval_of, signalled
from tests.faults.test_twenty_thousand import AUDIT, Chaos, postgres
from tests.levels import sized

pytestmark = pytest.mark.ci

__all__ = ["postgres"]

RESTARTS_AT = (0.25, 0.6)
"""PostgreSQL is restarted when these shares of the orders have been booked."""
CHAOS_S_MAX = 30.0
"""Random faults end after this time, so that a slow machine finishes too."""
STALLED_S = 90.0
"""How long no job may end before the test fails."""

SUSPENDED = """
    SELECT number, id FROM rota.open_jobs JOIN ledger ON payload = to_jsonb(number)
    WHERE kind LIKE 'order%' AND state = 'queued' AND run_after > now() + interval '1 year'"""
"""The orders that wait for their signal, which is the only wait without an end after an order has been booked."""
PROGRESS = """
    SELECT (SELECT count(*) FROM ledger), (SELECT count(*) FROM rota.open_jobs),
           (SELECT count(*) FROM rota.ended_jobs)"""


class ChaosWithCrashes(Chaos):
    def _why_it_ended(self, worker):
        if worker.wait() == -signal.SIGKILL and not was_killed_by_its_watchdog(worker, self.faults.pauses):
            return "killed itself"  # It reached a crash point, or its kill timer fired.
        return super()._why_it_ended(worker)


@pytest.mark.timeout(900)
@sized("orders", sorted({*range(60), *CRASHES}), soak=range(800))
def test_jobs_with_steps_survive_kills_and_restarts(postgres, tmp_path, orders, seed):
    random = Random(seed)
    with psycopg.connect(postgres.dsn, autocommit=True) as conn:
        conn.execute(migrate.script("rota"))
        conn.execute(AUDIT)
        conn.execute("CREATE TABLE ledger (number integer, token text)")
        enqueue_orders(conn, postgres.dsn, orders)

    with workers("tests.faults.steps_program:app", tmp_path, dsn=postgres.dsn, ROTA_POLL_S="0.5") as team:
        chaos = ChaosWithCrashes(team, postgres, random)
        chaos.begin()
        run(chaos, orders)
        print(dict(chaos.counts))
        assert_no_internal_errors(team)

    assert {int(path.stem) for path in (tmp_path / "records").glob("*.crash")} == CRASHES.keys()
    tokens = check_tokens(tmp_path / "records")
    with psycopg.connect(postgres.dsn) as conn:
        check_jobs(conn, tokens, orders)
        booked = conn.execute("SELECT number, token FROM ledger ORDER BY number").fetchall()
    assert booked == [(number, tokens[number]["book"]) for number in orders]


def enqueue_orders(conn, dsn, orders):
    """Adds the orders and their early signals in one transaction."""
    app = rota.App(dsn=dsn)
    with conn.transaction():
        added = app.sync.enqueue_many([app.new(program.kind_of(n), n, max_tries=1000) for n in orders], conn=conn)
        for number, job in zip(orders, added, strict=True):
            if signalled(number) == EARLY:
                assert app.sync.signal(job.id, "approval", approval_of(number), conn=conn)


def run(chaos, orders):
    """Injects faults and sends the late signals until all jobs have ended."""
    restarts_at, sent, most_ended = list(RESTARTS_AT), set(), 0
    began = progressed_at = next_fault_at = time.monotonic()
    while True:
        now = time.monotonic()
        is_calm = now > began + CHAOS_S_MAX
        if now >= next_fault_at and not is_calm:
            chaos.act()
            next_fault_at = now + chaos.random.uniform(0.5, 1.5)
        chaos.repair(calm=is_calm)
        with suppress(psycopg.OperationalError), psycopg.connect(chaos.postgres.dsn, autocommit=True) as conn:
            booked, left, ended = conn.execute(PROGRESS).fetchone()
            if restarts_at and booked >= restarts_at[0] * len(orders):
                restarts_at.pop(0)
                chaos.restart_database()
                continue
            if not left:
                return
            signal_suspended_orders(conn, sent)
            if ended > most_ended:
                most_ended, progressed_at = ended, now
            assert now < progressed_at + STALLED_S, f"no job ends: {unfinished(conn)}\n{chaos.workers.tails()}"
        time.sleep(0.2)


def signal_suspended_orders(conn, sent):
    """Signals each late order once. A second signal could make up for a lost wake-up."""
    for number, job_id in conn.execute(SUSPENDED).fetchall():
        if signalled(number) == LATE and number not in sent:
            conn.execute("SELECT rota.signal(%s, 'approval', %s)", (job_id, Jsonb(approval_of(number))))
            sent.add(number)


def unfinished(conn):
    return conn.execute("SELECT kind, payload, state, run_after::text, last_error FROM rota.open_jobs").fetchmany(10)


def check_tokens(records):
    """Asserts that no recorded step ran again, and returns each order's tokens by step.

    A step may run several times, because its worker can die before recording it. But the execution that was recorded
    must be the last one, and every run of the handler must have received that one's token.
    """
    seen = {RAN: defaultdict(set), RECEIVED: defaultdict(set)}
    for path in records.glob("*.tokens"):
        for line in path.read_text().split("\n")[:-1]:
            what, number, name, token = line.split()
            seen[what][int(number), name].add(token)
    tokens = defaultdict(dict)
    for (number, name), executions in seen[RAN].items():
        last = max(executions, key=lambda token: [int(part) for part in token.split(":")])
        assert seen[RECEIVED][number, name] == {last}, f"step {name} of order {number} ran as {sorted(executions)}"
        tokens[number][name] = last
    print(f"steps by executions: {sorted(Counter(map(len, seen[RAN].values())).items())}")
    return tokens


def check_jobs(conn, tokens, orders):
    """Asserts that exactly the expected jobs exist, and that each ended once and with the right result."""
    expected = []
    for number in orders:
        own = tokens[number]
        result = {"approval": approval_of(number), "tokens": own}
        expected.append((program.kind_of(number), number, None, "done", result))
        parts = [f"{'failed-' * program.part_fails(number, index)}part-{index}" for index in range(program.PARTS)]
        assert own.keys() == {"reserve", "price", *parts, "book", "ship"}
        for index, name in enumerate(parts):
            state, result = ("failed", None) if program.part_fails(number, index) else ("done", own[name])
            expected.append(("part", number, index, state, result))
        if signalled(number) == BY_CHILD:
            expected.append(("approver", number, None, "done", True))
    found = conn.execute(
        "SELECT kind, (payload ->> 0)::integer, CASE kind WHEN 'part' THEN (payload ->> 1)::integer END, state, result"
        " FROM rota.jobs ORDER BY 2, kind = 'approver', 3 NULLS FIRST"
    ).fetchall()
    for row, expected_row in zip(found, expected, strict=True):
        assert row == expected_row
    assert conn.execute("SELECT what, count(*) FROM audit GROUP BY what").fetchall() == [("ended", len(expected))]
