"""Celery's own workers are killed, and PostgreSQL restarts, while tasks arrive and run."""

import asyncio
import json
import time
from collections import Counter
from contextlib import ExitStack
from random import Random

import psutil
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from rota.io.postgres.embedded.server import EmbeddedPostgres
from tests.integration.celery_apps.rig import Shop, kill_tree
from tests.integration.programs import until

pytestmark = [pytest.mark.soak, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
ROUNDS, TASKS, SLOTS = 12, 300, 3
NAP = 'ACTIONS["nap"] = lambda task: time.sleep(0.1)'


@pytest.mark.timeout(1200)
def test_no_task_vanishes_and_only_a_killed_one_with_acks_late_runs_again(tmp_path, fast_place):
    random, sent, postgres = Random(7), {}, EmbeddedPostgres(fast_place / "celery")
    with ExitStack() as stack:
        postgres.start()
        stack.callback(postgres.stop)
        asyncio.run(migrate.up(Target(postgres.dsn)))
        shop = stack.enter_context(Shop(tmp_path, postgres.dsn, NAP))

        def start(name, pool):
            lease = {"ROTA_LEASE_S": "30", "ROTA_HEARTBEAT_S": "3"}
            return stack.enter_context(shop.celery_worker("-P", pool, "-c", str(SLOTS), name=name, **lease))

        survivors = [start("first", "prefork"), start("second", "gevent")]
        for number in range(ROUNDS):
            victim = start(f"victim{number}", ["prefork", "threads", "gevent"][number % 3])
            for task in random.choices(["early", "late"], k=TASKS):
                sent[shop.s(task, random.choice(["nap", "nap", "ok"])).delay().id] = task
            if restarts := number % 4 < 2:
                if number % 8 < 4:
                    postgres.stop()
                else:
                    (server := psutil.Process(postgres.pid)).kill()
                    server.wait(10)
            time.sleep(random.random())
            kill_tree(victim.pid) if number % 2 else victim.popen.kill()
            if restarts:
                time.sleep(1)
                postgres.start()
        left = "SELECT FROM rota.open_jobs UNION ALL SELECT FROM rota.celery_unreported"
        until(lambda: not shop.sql(left), "the end", timeout_s=300)

        assert [one.popen.poll() for one in survivors] == [None, None]
        assert len(shop.app.control.ping(timeout=5)) == 2
        jobs = shop.sql("TABLE rota.jobs")
        assert Counter(job.execution_id for job in jobs) == Counter(sent.keys())
        events = Counter(tuple(json.loads(line)) for line in (tmp_path / "events").read_text().splitlines())
        lost = Counter(row.job_id for row in shop.sql("SELECT job_id FROM rota.tries WHERE ended = 'lost'"))
        summary = Counter()
        for job in jobs:
            runs, successes = events[job.execution_id, "run"], events[job.execution_id, "on_success"]
            summary[job.kind, job.state, runs, successes] += 1
            assert runs <= 1 + (job.kind == "late") * lost[job.id]
            if job.state == "done":
                assert successes, job
            else:
                # It may also have lost an earlier lease, just after it was prefetched.
                assert (job.kind, job.state, lost[job.id] > 0) == ("early", "failed", True), job
            assert shop.app.AsyncResult(job.execution_id).ready()
        print("task, state, runs, successes:", sorted(summary.items()))
        assert 0 < sum(job.state == "failed" for job in jobs) <= ROUNDS * SLOTS
