"""A job inherits the tenant of the job that enqueues it, without being held up by that tenant's pause or limit."""

import pytest

DIGEST = """
    @app.task
    def digest(lines: list[str]): ...

    @app.task
    def note(key: str, is_shared: bool = False):
        tenant = rota.NO_TENANT if is_shared else None
        digest.using(dedupe=rota.merge_key(key), delay_s=3600, tenant=tenant).enqueue([rota.current().job.tenant])
"""


def digests(site, key):
    site.write(DIGEST)
    site.run(f"for tenant in 'aba': note.using(tenant=tenant).enqueue({key})")
    site.worker()
    site.outcomes("kind = 'note'")
    rows = site.sql("SELECT tenant, payload FROM rota.jobs WHERE kind = 'digest' ORDER BY 1")
    return [(tenant, sorted(payload["lines"])) for tenant, payload in rows]


@pytest.mark.ci
def test_a_digest_of_all_tenants_has_none(site):
    assert digests(site, "'shared', True") == [(None, ["a", "a", "b"])]


def test_a_digest_for_each_tenant_inherits_it(site):
    assert digests(site, "tenant") == [("a", ["a", "a"]), ("b", ["b"])]


@pytest.mark.soak
def test_a_job_pauses_its_tenant_and_enqueues_the_job_that_resumes_it(site):
    site.write("""
        @app.task
        def resume(name: str):
            app.sync.resume(tenant=name)

        @app.task(tenant_limit=1)
        def relay(name: str):
            resume.enqueue(name)

        @app.task
        def nothing(): ...

        @app.task(isolation="process")
        def in_child(name: str):
            app.sync.pause(tenant=name)
            relay.enqueue(name)

        @app.task
        async def sleeper(name: str):
            await app.pause(tenant=name)
            await rota.current().sleep("nap", 1.5)
            await app.resume(tenant=name)

        @app.task
        async def maintain(name: str):
            ctx = rota.current()
            if name == "sleep":
                return ctx.enqueue("sleeper", {"name": name}) and None
            if name == "before":
                ctx.enqueue("resume", {"name": name})
            await app.pause(tenant=name)
            if name == "after":
                await resume.aenqueue(name)
            elif name == "spawn":
                await ctx.spawn("child", resume.new(name))
            elif name == "batch":
                await app.enqueue_batch([nothing.new() for _ in range(60)], then=resume.new(name))
    """)
    site.run("""
        for name in ("before", "after", "spawn", "batch", "sleep"):
            maintain.using(tenant=name).enqueue(name)
        in_child.using(tenant="child").enqueue("child")
    """)
    site.worker()
    site.wait_until("count(*) = 5 FROM rota.jobs WHERE kind = 'resume'")
    assert {state for state, _ in site.outcomes()} == {"done"}
    assert site.sql("SELECT name FROM rota.pauses") == []


@pytest.mark.ci
def test_jobs_at_their_tenants_limit_wait_for_jobs_that_they_enqueue(site):
    site.write("""
        @app.task(tenant_limit=1)
        def depth(left: int) -> int:
            return 1 + app.sync.result(depth.enqueue(left - 1)) if left else 0
    """)
    site.run("for left in (2, 1): depth.using(tenant='a', priority=1).enqueue(left)")
    site.worker(ROTA_POLL_S="0.2")
    assert site.outcomes("priority = 1") == [("done", 2), ("done", 1)]
