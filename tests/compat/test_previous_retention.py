"""Retention across an upgrade from the last release, whose workers delete by their own settings."""

import pytest

from bench.upgrade.deployment import LAST_RELEASE
from tests.compat.deployment import environ_of, upgrade

pytestmark = pytest.mark.ci

PROGRAM = """
    @app.task
    def work(days): ...

    @app.task(keep_s=50 * 86_400)
    def report(days): ...
"""


def test_no_worker_of_either_release_deletes_what_the_program_keeps(site_of):
    def kept_after_burst(**environ):
        done = site.rota("worker", "shop:app", "--burst", "--alone", **environ)
        assert done.status == 0, done.err
        return site.sql("SELECT kind, (payload ->> 'days')::integer FROM rota.ended_jobs ORDER BY 1, 2")

    site = site_of(LAST_RELEASE)
    site.write(PROGRAM)
    site.run("for days in (30, 100): work.enqueue(days); report.enqueue(days)")
    kept_after_burst(ROTA_KEEP_DAYS="90")
    site.sql("UPDATE rota.ended_jobs SET finished_at = now() - (payload ->> 'days')::integer * interval '1 day'")
    upgrade(site)
    assert kept_after_burst() == [("report", 30), ("work", 30), ("work", 100)], "keep_days is not known yet"

    last = environ_of(LAST_RELEASE)
    site.worker("--alone", ROTA_KEEP_DAYS="90", **last)
    site.wait_until("count(*) = 1 FROM rota.servers")
    assert kept_after_burst() == [("report", 30), ("work", 30)], "the live worker's setting applies"
    assert kept_after_burst(**last) == [("report", 30), ("work", 30)]

    site.sql("UPDATE rota.ended_jobs SET finished_at = now() - interval '100 days'")
    assert kept_after_burst(ROTA_KEEP_DAYS="90", **last) == []
