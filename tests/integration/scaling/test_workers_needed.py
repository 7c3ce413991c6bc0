"""`rota.workers_needed` converts the demand to worker processes, also while no worker runs."""

import json
from uuid import uuid4

import psycopg
import pytest

from rota.queue.io.statements import queue_sql
from tests.integration.scaling import test_demand_function
from tests.statements import arguments

queue = test_demand_function.queue
TASKS = {f"task{number}": 10 for number in range(100)}


def needed(queue, arguments=""):
    return queue.conn.execute(f"SELECT rota.workers_needed({arguments})").fetchone()[0]


def register(queue, kinds, *, holder="web:1:aa", role="all", **facts):
    declared = {kind: {"roles": role.split(", "), "limits": {}} for kind in kinds}
    psycopg.RawCursor(queue.conn).execute(
        queue_sql("serve.sql", "rota"),
        arguments(
            "serve.sql", holder=holder, host="web", pid=1, version="", role=role,
            kinds=json.dumps(kinds), running="{}", passes="{}", draining=False, limits="{}", stale_s=600,
            facts=json.dumps(facts), declared=json.dumps(declared), uncompared_settings=[],
        ),
    )  # fmt: skip


@pytest.mark.soak
def test_the_tightest_limit_decides(queue):
    kinds = TASKS | {"fetch": 500, "hash": 2, "zip": 2}
    register(queue, kinds, concurrency=20, concurrency_kinds=list(TASKS), cpus=2, cpu_kinds={"hash": None, "zip": 5})
    cases = [
        ({}, 0),
        (dict.fromkeys(TASKS, 1), 5),
        ({"task0": 10, "task1": 10, "fetch": 500}, 1),
        ({"task0": 10, "task1": 10, "task2": 1}, 2),
        ({"task0": 31}, 4),
        ({"hash": 2, "zip": 1}, 2),
        ({"misspelled": 50}, 1),
    ]
    for _ in ("with a live worker", "scaled to zero"):
        for jobs, expected in cases:
            with queue.conn.transaction(force_rollback=True):
                for kind, count in jobs.items():
                    queue.add(kind, count)
                queue.add("task9", 50, delay_s=3600)
                assert needed(queue) == needed(queue, "cap => 2147483647") == expected, jobs
                assert needed(queue, "cap => 2") == min(expected, 2)
                assert queue.demand("'{task0}'") == jobs.get("task0", 0)
        queue.conn.execute("TRUNCATE rota.servers")


def test_a_worker_can_name_a_thousand_queues(queue):
    role = ", ".join(uuid4().hex for _ in range(1000))
    register(queue, {"render": 4}, role=role)
    queue.add("render", 24)
    assert needed(queue, f"'{role}'") == 6


def test_each_set_of_roles_has_the_capacity_of_its_newest_worker(queue):
    queue.add("render", 24)
    queue.add("mail", 60)
    assert needed(queue, "'video'") == 1
    register(queue, {"render": 10}, holder="old", role="video, audio")
    assert needed(queue, "'audio,video'") == 3
    register(queue, {"render": 10}, holder="new", role="video, audio", concurrency=2, concurrency_kinds=["render"])
    register(queue, {"mail": 10}, role="default", concurrency=4, concurrency_kinds=["mail"])
    for _ in ("with live workers", "scaled to zero"):
        assert [needed(queue, role) for role in ("' audio , video'", "'default'")] == [12, 15]
        assert needed(queue) == 9, "no worker had the role all, so each counts for 10 jobs"
        queue.conn.execute("TRUNCATE rota.servers")


def test_a_kind_that_a_running_worker_adds_is_kept(queue):
    register(queue, {"mail": 10})
    register(queue, {"mail": 10, "deliver": 5})
    queue.conn.execute("TRUNCATE rota.servers")
    queue.add("deliver", 11)
    assert needed(queue) == 3


def test_it_needs_only_usage_of_the_schema_and_refuses_invalid_arguments(queue):
    queue.add("mail")
    queue.conn.execute("GRANT USAGE ON SCHEMA rota TO pg_monitor; SET ROLE pg_monitor")
    assert needed(queue) == 1
    for invalid in ("cap => 0", "'Media'", "''"):
        with pytest.raises(psycopg.errors.InvalidParameterValue):
            needed(queue, invalid)
