"""Raised outcomes, `retry_on` and `fail_on` have the same effect wherever a handler runs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import rota
from rota.testing import in_memory
from tests.integration.worker import raising_program as program
from tests.integration.worker.test_worker import bench, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture

OPTIONS = {"max_tries": 5, "retry": rota.Fixed(3600), "limit": 1, **program.RULES}
EXPECTED = {
    # The state, the tries used, the hours until the next run, and the start of the error.
    "fail": ("failed", 1, None, "void"),
    "subclass": ("failed", 1, None, "card 7 declined"),
    "retry": ("queued", 1, 2, "closed"),
    "bare retry": ("queued", 1, 1, "The task asked for a retry"),
    "retry with a cause": ("queued", 1, 1, "KeyError: 'no such card'"),
    "snooze": ("queued", 0, 3, "later"),
    "give back": ("queued", 0, 4, "no GPU"),
    "again": ("queued", 0, 5, ""),
    "cancelled": ("cancelled", 1, None, ""),
    "listed": ("queued", 1, 1, "ConnectionResetError: reset"),
    "subclass of listed": ("queued", 1, 1, "Busy: busy"),
    "unlisted": ("failed", 1, None, "ValueError: bug"),
    "in both": ("failed", 1, None, "Gone: gone"),
    "not now": ("queued", 0, 2, "wait 7200"),
    "group of not now": ("queued", 0, 3, "wait 10800"),
    "group of snoozes": ("queued", 0, 3, "long"),
    "group of fail and error": ("failed", 1, None, "void"),
    "group of snooze and error": ("queued", 1, 1, "ExceptionGroup"),
    "group of listed": ("queued", 1, 1, "ExceptionGroup"),
    "group with unlisted": ("failed", 1, None, "ExceptionGroup"),
}


def check(rows, tries, expected):
    found = {}
    for name, row in rows.items():
        hours = round((row.run_after - row.created_at).total_seconds() / 3600) if row.state == "queued" else None
        found[name] = (row.state, row.tries, hours, (row.last_error or "")[: len(expected[name][3]) or None])
    assert found == expected
    (failure,) = tries["fail"]
    assert failure.error_class == "rota.Fail"
    assert "KeyError: 'no such card'" in failure.traceback and "in nested\n" in failure.traceback
    assert [one.error_class for one in tries["unlisted"]] == ["ValueError"]


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["async", "thread", "process"])
async def test_in_a_worker(bench, isolation):
    bench.app.job("pay", isolation=isolation, **OPTIONS)(program.awaiting if isolation == "async" else program.blocking)
    expected = EXPECTED | ({"die": ("queued", 1, 1, "The")} if isolation == "process" else {})
    ids = {name: (await bench.app.enqueue("pay", name)).id for name in expected}
    async with working(bench.app):
        rows = {
            name: await bench.reaches(job_id, lambda row: row.lease_epoch > 0 and row.state != "leased")
            for name, job_id in ids.items()
        }
    check(rows, {name: await bench.store.tries([job_id]) for name, job_id in ids.items()}, expected)


@pytest.mark.parametrize("handler", [program.awaiting, program.blocking])
async def test_in_memory(handler):
    app = rota.App(settings=rota.Settings())
    app.job("pay", **OPTIONS)(handler)
    with in_memory(app) as queue:
        ids = {name: (await app.enqueue("pay", name)).id for name in EXPECTED}
        await queue.drain()
        rows = {name: queue.job(job_id) for name, job_id in ids.items()}
        check(rows, {name: queue.tries(job_id) for name, job_id in ids.items()}, EXPECTED)


@pytest.mark.parametrize("arguments", [[program.__file__], ["-m", program.__name__]], ids=["script", "module"])
def test_classes_of_the_main_module_match_in_a_child_process(migrated_dsn, arguments):
    ran = subprocess.run(
        [sys.executable, *arguments],
        env={**os.environ, "ROTA_DSN": migrated_dsn},
        cwd=Path(__file__).parents[3],
        capture_output=True,
        text=True,
        timeout=180,
        check=False,
    )
    assert ran.stdout.splitlines()[-1:] == ["queued failed"], ran.stderr
