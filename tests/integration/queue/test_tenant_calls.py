"""What is done in a tenant's job stays with that tenant, for every public call that can name a tenant."""

import asyncio
import contextlib
import inspect
import typing

import pytest

import rota
from rota import testing
from rota.objects.io.client import Objects
from rota.tasks.io.jobs import Jobs
from rota.tasks.io.schedules import Schedules
from rota.webhooks.io.client import Webhooks

URL = "https://hooks.example.com/in"
"""Nothing is sent to it: no worker delivers webhooks here."""


def names(owner, methods):
    return {f"{owner}.{method}" for method in methods.split()}


INHERITS = (
    names("App", "new enqueue exec run session workspace")
    | names("Context", "enqueue spawn spawn_sync exec run run_sync session workspace")
    | names("Schedules", "set get pause resume run delete list")
    | names("Webhooks", "add targets deliveries")
)
SKIPS_OTHER_TENANTS = names("Jobs", "list count retry cancel")
REFUSES_OTHER_TENANTS = names("App", "find")
REQUIRES_A_TENANT = names("Webhooks", "emit")
NAMES_ITS_SUBJECT = names("App", "pause resume admin_jobs") | names(
    "Webhooks",
    "get update remove enable disable secret rotate_secret send_test counts delivery body tries replay replay_all",
)
"""These have no default: the caller names a tenant, a viewer or an ID."""


def keywords(function):
    for parameter in inspect.signature(function).parameters.values():
        yield parameter.name
        if typing.get_origin(parameter.annotation) is typing.Unpack:
            yield from getattr(typing.get_args(parameter.annotation)[0], "__optional_keys__", ())


def test_every_call_that_can_name_a_tenant_has_a_rule():
    found = {
        f"{owner.__name__}.{name}"
        for owner in (rota.App, rota.Context, Jobs, Objects, Schedules, Webhooks)
        for name, method in inspect.getmembers(owner, inspect.isfunction)
        if not name.startswith("_") and {"tenant", "viewer"} & set(keywords(method))
    }
    assert found == INHERITS | SKIPS_OTHER_TENANTS | REFUSES_OTHER_TENANTS | REQUIRES_A_TENANT | NAMES_ITS_SUBJECT


async def in_job(app, body, drain, tenant="acme"):
    """Returns what `body` returns in a job of this tenant."""
    results = []

    async def call(ctx):
        results.append(await body(ctx))

    app.bodies.append(call)
    job = await app.enqueue("probe", tenant=tenant)
    await drain()
    await app.result(job, timeout_s=0)
    return results[0]


def probing(dsn=None):
    app = rota.App(settings=rota.Settings(dsn=dsn, webhook_limit=0, poll_s=0.05))
    app.bodies = []

    @app.job(max_tries=1)
    async def probe(ctx):
        await app.bodies.pop()(ctx)

    return app


class Requested(Exception):
    """Ends a call with the tenant of its request, before it would reach a machine."""


class Sessions:
    def session(self, request):
        raise Requested(request.tenant)

    def workspace(self, request):
        assert request.project == request.session.tenant
        raise Requested(request.session.tenant)


async def tenant_of_request(open_session):
    with pytest.raises(Requested) as caught:
        async with open_session():
            pass
    return caught.value.args[0]


@pytest.mark.parametrize(("given", "wanted"), [(None, "acme"), ("globex", "globex"), (rota.NO_TENANT, None)])
async def test_new_work_inherits_the_tenant(given, wanted):
    app = probing()
    app.use_sessions(Sessions())
    seen = {}

    @app.job
    def plain(ctx):
        ctx.spawn_sync("child", "Context.spawn_sync", tenant=given)
        ctx.run_sync("Context.run_sync", tenant=given)

    async def body(ctx):
        await app.enqueue(plain)
        await app.enqueue("App.enqueue", tenant=given)
        await app.enqueue_many([app.new("App.new", tenant=given)])
        ctx.enqueue("Context.enqueue", tenant=given)
        await ctx.spawn("child", "Context.spawn", tenant=given)
        for name, caller in (("App", app), ("Context", ctx)):
            await caller.run(f"{name}.run", tenant=given)
            async with caller.exec(f"{name}.exec", tenant=given):
                pass
            for method, args in (("session", ["video.compile"]), ("workspace", [])):
                opening = getattr(caller, method)
                tenant = await tenant_of_request(lambda: opening(*args, tenant=given))  # noqa: B023 - awaited at once
                seen[f"{name}.{method}"] = None if tenant == "default" else tenant
        seen["Schedules.set"] = (await app.schedules.set("digest", "mail", every_s=3600, tenant=given)).tenant
        seen["Schedules.get"] = (await app.schedules.get("digest", tenant=given)).tenant
        (seen["Schedules.list"],) = [one.tenant for one in await app.schedules.list(tenant=given)]
        for method in ("pause", "resume", "run", "delete"):
            assert await getattr(app.schedules, method)("digest", tenant=given)
            seen[f"Schedules.{method}"] = seen["Schedules.set"]

    with testing.in_memory(app) as queue:
        for service in names("App", "run exec") | names("Context", "run run_sync exec"):
            queue.answer(service)
        await in_job(app, body, queue.drain)
        seen |= {job.kind: job.tenant for job in queue.jobs if "." in job.kind}
        seen |= {asked.service: asked.call.tenant or None for asked in queue.asked}
    assert seen == dict.fromkeys(INHERITS - names("Webhooks", "add targets deliveries"), wanted)


@pytest.mark.parametrize("in_memory", [True, False])
async def test_a_filter_skips_the_jobs_of_other_tenants(migrated_dsn, in_memory):
    app = probing(migrated_dsn)
    with testing.in_memory(app) if in_memory else contextlib.nullcontext() as queue:
        async with app:
            jobs = {
                tenant: (await app.enqueue("remind", {"user": 7}, tenant=tenant, delay_s=3600)).id
                for tenant in ("acme", "globex", None)
            }
            wanted = {"task": "remind", "payload": {"user": 7}}

            async def body(ctx):
                assert {job.tenant for job in await app.jobs.list(**wanted)} == {"acme", None}
                assert await asyncio.to_thread(app.sync.jobs.count, task="remind") == 2
                assert await app.jobs.count(tenant="globex") == await app.jobs.count(ids=[jobs["globex"]]) == 1
                await app.jobs.cancel(**wanted)
                assert await app.jobs.count(tenant="globex", state="queued") == 1
                assert len((await app.jobs.cancel(tenant=rota.NO_TENANT, **wanted)).changed) == 1
                await app.cancel(jobs["globex"])
                await app.jobs.retry(state="cancelled", **wanted)

            await in_job(app, body, queue.drain if in_memory else lambda: testing.drain(app))
            states = {job.tenant: job.state for job in await app.jobs.list(task="remind")}
            assert states == {"acme": "queued", None: "cancelled", "globex": "cancelled"}


async def test_webhooks_stay_with_the_tenant(migrated_dsn):
    async with probing(migrated_dsn) as app:
        hooks = app.webhooks
        await app.pause("rota.webhook")
        other = await hooks.add(URL, tenant="globex")

        async def body(ctx):
            own, shared = await hooks.add(URL), await hooks.add(URL, tenant=rota.NO_TENANT)
            assert (own.tenant, shared.tenant) == ("acme", None)
            assert (await asyncio.to_thread(app.sync.webhooks.add, URL, event_types="none")).tenant == "acme"
            for emit in (hooks.emit, lambda type: asyncio.to_thread(app.sync.webhooks.emit, type)):
                with pytest.raises(rota.WebhookError, match=r"'acme' emits 'paid' without tenant=.*rota\.NO_TENANT"):
                    await emit("paid")
            for tenant, targets in (
                ("acme", {own.id, shared.id}),
                ("globex", {other.id, shared.id}),
                (rota.NO_TENANT, {shared.id}),
            ):
                event = await hooks.emit("paid", tenant=tenant)
                assert {one.target_id for one in await hooks.deliveries(event_id=event.id)} == targets
            assert [one.target_id for one in await hooks.deliveries(event_type="paid")] == [own.id]
            assert {one.tenant for one in await hooks.targets()} == {"acme"}
            assert [one.id for one in await hooks.targets(tenant="globex")] == [other.id]
            assert [one.id for one in await hooks.targets(tenant=rota.NO_TENANT)] == [shared.id]

        async def without_tenant(ctx):
            return (await hooks.emit("paid")).deliveries, len((await hooks.targets()).items)

        await in_job(app, body, lambda: testing.drain(app))
        assert await in_job(app, without_tenant, lambda: testing.drain(app), tenant=None) == (1, 4)
