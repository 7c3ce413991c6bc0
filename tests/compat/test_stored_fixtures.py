"""The Django fixtures that each release writes can be loaded, and their jobs continue."""

import json

import pytest

from tests.compat.deployment import CURRENT, each_release
from tests.integration.contrib.test_django_own_commands import PROJECT, ROTA

pytestmark = pytest.mark.ci


STARTED = """
    app = rota.App()

    @app.task(retry=rota.Fixed(3600))
    def retried():
        return 1 // (rota.current().job.tries - 1)

    @app.task
    async def running():
        if rota.current().job.tries == 1:
            await asyncio.Event().wait()
        return 2

    @app.task(retry=rota.Fixed(0))
    async def workflow(then):
        ctx = rota.current()
        await ctx.step("charge", int)
        if then == "sleeps":
            await ctx.sleep("pause", 3600)
        assert ctx.job.tries > 1
        await (ctx.wait("paid") if then == "waits" else ctx.step("ship", int, "x", retry=rota.Fixed(3600)))
"""


def dump_started_jobs(site):
    site.write(PROJECT % ([ROTA],) + STARTED, header="import asyncio")
    site.run("retried.enqueue(), running.enqueue(), *map(workflow.enqueue, ['sleeps', 'waits', 'fails'])")
    site.worker()
    site.wait_until("count(*) = 4 FROM rota.jobs WHERE run_after > now() + '10 min'")
    return json.loads(site.run("call_command('dumpdata')"))


def load(site, jobs):
    """Loads a fixture, and returns the command's messages."""
    site.write(PROJECT % ([ROTA],) + STARTED, header="import asyncio")
    (site.folder / "jobs.json").write_text(json.dumps(jobs))
    return site.run("call_command('loaddata', 'jobs.json', stderr=sys.stdout)")


def assert_the_plain_jobs_continue(site):
    site.sql("UPDATE rota.open_jobs SET run_after = now(), lease_until = lease_until - interval '1 day'")
    site.worker()
    assert site.outcomes("kind <> 'workflow'") == [("done", 1), ("done", 2)]


@pytest.mark.parametrize("writer", [pytest.param("0.3.0", marks=pytest.mark.soak), CURRENT])
def test_a_fixture_without_steps_keeps_started_jobs_unless_they_are_suspended(site_of, writer):
    jobs = dump_started_jobs(site_of(writer))
    for job in jobs:
        job["fields"].pop("dump", None)
    site = site_of(CURRENT)
    output = load(site, jobs)
    assert output.count("Left out the job") == output.count("Left out the job workflow") == 3
    assert site.sql("SELECT count(*) FROM rota.jobs") == [(2,)]
    assert_the_plain_jobs_continue(site)


@each_release(since="0.4.0")
def test_a_fixture_with_steps_keeps_all_jobs(site_of, release):
    old, site = site_of(release), site_of(CURRENT)
    assert "Left out" not in load(site, dump_started_jobs(old))
    for query in (
        "SELECT id, kind, payload, state, tries, last_error FROM rota.jobs ORDER BY id",
        "SELECT job_id, name, type, state, result::text, tries FROM rota.steps ORDER BY job_id, name",
    ):
        assert site.sql(query) == old.sql(query)
    assert_the_plain_jobs_continue(site)
