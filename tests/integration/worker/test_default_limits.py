"""A worker's default concurrency, the connections that it can need, and its time to clean up."""

import json
import signal

import pytest

from tests.integration.programs import until

pytestmark = pytest.mark.ci

LONG_JOBS = """
    def declare(name):
        @app.task(name=name)
        def long_job():
            while not os.path.exists("go"):
                time.sleep(0.1)

    for name in "abcdefghijkl":
        declare(name)

    @app.task
    def mail():
        return "sent"
"""
RUNNING = "FROM rota.jobs WHERE state = 'leased'"


def enqueue(site, kinds, *, priority=0):
    site.sql("SELECT rota.enqueue(kind, '{}', priority => %s) FROM unnest(%s::text[]) AS kind", priority, list(kinds))


def test_long_jobs_of_two_kinds_do_not_hold_up_a_third(site):
    site.write(LONG_JOBS)
    enqueue(site, "ab" * 15)
    site.worker(ROTA_POLL_S="60")
    site.wait_until(f"count(*) = 20 {RUNNING}")
    for count in (3, 6):
        enqueue(site, ["mail"] * 3)
        assert site.outcomes("kind = 'mail'") == [("done", "sent")] * count
    assert site.sql(f"SELECT count(*) {RUNNING}") == [(20,)]


def test_long_jobs_leave_the_last_place_of_the_reserve_to_an_urgent_job(site):
    site.write(LONG_JOBS)
    enqueue(site, "ab" * 15)
    site.worker()
    site.wait_until(f"count(*) = 20 {RUNNING}")
    enqueue(site, "cdefghijkl" * 2)
    site.wait_until(f"count(*) = 24 {RUNNING}")
    enqueue(site, ["mail"], priority=1)
    assert site.outcomes("kind = 'mail'") == [("done", "sent")]
    assert site.sql(f"SELECT count(*), count(DISTINCT kind) {RUNNING}") == [(24, 6)]
    (site.folder / "go").touch()
    assert {state for state, _ in site.outcomes()} == {"done"}


@pytest.mark.parametrize(("limit", "warns"), [("10", False), ("11", True)])
def test_a_worker_and_the_doctor_warn_if_it_can_need_too_many_connections(site, limit, warns):
    ((name,),) = site.sql("SELECT current_database()")
    site.sql(f'ALTER DATABASE "{name}" CONNECTION LIMIT 90')
    site.write(LONG_JOBS)
    worker = site.worker(ROTA_LIMIT=limit)
    site.wait_until("count(*) = 1 FROM rota.servers")
    report = " ".join(site.rota("doctor").out.split())
    assert ("a worker can need 151 connections, but the database allows 90" in report) == warns
    assert ("can need" in report) == warns
    until(lambda: ("can need more connections" in worker.err) == warns, "the warning")


def test_a_high_limit_does_not_fail_the_doctor(site):
    ((name,),) = site.sql("SELECT current_database()")
    site.sql(f'ALTER DATABASE "{name}" CONNECTION LIMIT 90')
    site.write("@app.task(limit=100)\ndef fetch(): pass")
    site.worker()
    site.wait_until("count(*) = 1 FROM rota.servers")
    checks = json.loads(site.rota("doctor", "--json").out)["checks"]
    # The exit status is 1 for any other level. The test server has such findings of its own, such as `fsync`.
    assert {check["level"] for check in checks if check["about"] == "servers"} <= {"ok", "note"}
    assert any("can need" in check["words"] for check in checks)


def test_handlers_have_five_seconds_to_clean_up_after_the_default_grace_period(site):
    site.write("""
        @app.task
        async def coroutine():
            try:
                pathlib.Path("coroutine.started").touch()
                await asyncio.sleep(600)
            finally:
                await asyncio.sleep(4)
                pathlib.Path("coroutine.clean").touch()

        @app.task
        def thread():
            try:
                pathlib.Path("thread.started").touch()
                while True:
                    rota.current().progress()
                    time.sleep(0.05)
            finally:
                time.sleep(4)
                pathlib.Path("thread.clean").touch()
    """)
    enqueue(site, ["coroutine", "thread"])
    worker = site.worker()
    until(lambda: len(list(site.folder.glob("*.started"))) == 2, "both jobs run")
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0
    assert {path.stem for path in site.folder.glob("*.clean")} == {"coroutine", "thread"}
    assert site.sql("SELECT state, tries FROM rota.jobs") == [("queued", 0)] * 2
