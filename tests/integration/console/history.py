"""Fills a console with real work of two tenants, for the tests that visit every route."""

import asyncio
import os
from dataclasses import dataclass, field

import rota
from rota.runners.gateway.io.devices import Devices
from rota.runners.pairing import read_code
from tests.integration.console.sites import MARKUP, PASSWORD, Site, eventually

OWN = "acme"
OTHER = "zzother"
"""The other tenant's name, which is also part of every text that belongs to it."""
PRIVATE = "zzprivate"
"""Part of every payload, result, progress report and log record."""


def shop(dsn: str | None, **settings) -> rota.App:
    """Returns an app with one kind for each tenant, a shared one and a periodic task. It sends no webhooks."""
    app = rota.App(settings=rota.Settings(dsn=dsn, webhook_allow_private="127.0.0.1", webhook_limit=0, **settings))

    async def work(ctx: rota.Context, payload: dict):
        ctx.log.info(f"{PRIVATE} {MARKUP}", tenant=ctx.job.tenant)
        ctx.progress(note=f"{PRIVATE} {MARKUP}")
        if payload["fails"]:
            raise ValueError(f"order of {ctx.job.tenant} {MARKUP}")
        return {"receipt": f"{PRIVATE} {ctx.job.tenant} {MARKUP}"}

    for kind in (f"{OWN} {MARKUP}", f"{OTHER} {MARKUP}", "shared"):
        app.job(kind, max_tries=1)(work)

    @app.cron("0 3 1 1 *")
    async def clean_up(ctx: rota.Context):
        pass

    return app


@dataclass
class Owned:
    """The values that identify one tenant's things in a URL."""

    ids: list[str] = field(default_factory=list)
    fingerprints: list[str] = field(default_factory=list)
    account: str = ""


async def fill(site: Site, *, database: str | None = None) -> dict[str, Owned]:
    """Runs jobs for both tenants, and creates one of everything else that the API can create."""
    owned = {tenant: Owned() for tenant in (OWN, OTHER)}
    app, base = (site.app, "") if database is None else (site.app.on(database), f"/db/{database}")
    await _run_jobs(app, owned)
    for tenant, things in owned.items():
        admin = await site.client(tenant=tenant)

        async def create(path, admin=admin, **body):
            response = await admin.post(f"{'' if path in ('/accounts', '/tokens') else base}/api{path}", json=body)
            assert response.status_code == 200, response.text
            return response.json()

        things.account = f"{tenant}-user+{tenant}"
        await create("/accounts", name=things.account, password=PASSWORD, tenant=tenant)
        await create("/tokens", name=f"{tenant} {MARKUP}")
        await create("/pauses", scope="tenant", name=tenant, note=f"{tenant} {MARKUP}")
        code = await create("/runners/pairing-codes", tenant=tenant, name=f"{tenant} {MARKUP}")
        device = await Devices(await app._database()).pair(read_code(code["code"]), os.urandom(32))
        bulk = await create("/bulk-actions", action="cancel", kind=[f"{tenant} unknown"])
        target = await app.webhooks.add(f"http://127.0.0.1/{tenant}", tenant=tenant, description=MARKUP)
        await app.webhooks.emit(f"{tenant}.paid", {"card": f"{PRIVATE} {tenant} {MARKUP}"}, tenant=tenant)
        (delivery,) = await app.webhooks.deliveries(target.id)
        things.ids += map(str, [bulk["id"], target.id, delivery.id, delivery.job_id, device.device_id])
    return owned


async def _run_jobs(app: rota.App, owned: dict[str, Owned]) -> None:
    worker = app.worker()
    running = asyncio.create_task(worker.run())
    try:
        parent = await app.enqueue("shared", {"fails": False}, delay_s=3600)
        for tenant, things in owned.items():
            options = {"tenant": tenant, "parent": parent.id}
            payloads = [{"fails": fails, "card": f"{PRIVATE} {tenant} {MARKUP}"} for fails in (False, True)]
            ran = [
                await app.enqueue(kind, payload, **options)
                for kind in (f"{tenant} {MARKUP}", "shared")
                for payload in payloads
            ]
            await asyncio.gather(*(app.result(job, timeout_s=60) for job in ran), return_exceptions=True)
            waiting = await app.enqueue("shared", payloads[0], delay_s=3600, dedupe=rota.open_key(tenant), **options)
            unknown = await app.enqueue(f"{tenant} orphan", payloads[0], **options)
            things.ids += [str(job.id) for job in (*ran, waiting, unknown)]
            store = await app._store()
            (failure,) = await eventually(lambda: store.tries([ran[1].id]))  # noqa: B023 - awaited at once
            things.fingerprints.append(failure.fingerprint)
    finally:
        worker.stop()
        await running
