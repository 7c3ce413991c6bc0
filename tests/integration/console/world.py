"""One of everything for two tenants and for the deployment, with a word in each text that tells who may see it."""

import os
from dataclasses import dataclass, field

import rota
from rota.queue.admin.io.bulk_runner import BulkRunner
from rota.queue.payloads.signatures import Field, Signature
from rota.runners.gateway.io.devices import Devices
from rota.runners.pairing import read_code
from tests.integration.console.history import OTHER, OWN, PRIVATE
from tests.integration.console.running_worker import run_jobs, working
from tests.integration.console.sites import MARKUP, PASSWORD, Site, eventually
from tests.integration.console.workflows import suspended_at
from tests.integration.queue.admin.seeding import one, query

DEPLOYMENT = "zzdeployment"
"""Part of every text of the deployment that a tenant's user must not see."""
SECRET = "zzsecret"
"""Part of every hidden value."""
HIDDEN_FIELD = "card"
CALL = Signature(Field(fields={"note": Field(), HIDDEN_FIELD: Field()}), "django", positions=("note", HIDDEN_FIELD))


@dataclass
class Things:
    """What belongs to one tenant, or to the deployment. `word` is part of each of its names."""

    tenant: str | None
    word: str
    kind: str
    jobs: dict[str, str] = field(default_factory=dict)
    ids: dict[str, str] = field(default_factory=dict)
    token: int = 0

    def __getattr__(self, name):
        return (self.jobs | self.ids)[name]

    def name(self, what: str) -> str:
        return f"{self.word}-{what}"

    @property
    def account(self) -> str:
        return f"user+{self.tenant}" if self.tenant else self.name("user")

    @property
    def payload(self) -> dict:
        return {"note": f"{PRIVATE} {self.word} {MARKUP}", "user": {HIDDEN_FIELD: f"{SECRET}-payload"}}


def owners() -> list[Things]:
    # A tenant's user sees the tasks of the jobs without a tenant.
    return [Things(OWN, OWN, f"{OWN}-task"), Things(OTHER, OTHER, f"{OTHER}-task"), Things(None, DEPLOYMENT, "common")]


def quoting_app(dsn: str) -> rota.App:
    """Returns an app whose tasks quote their hidden values wherever they can. It sends no webhooks."""
    settings = {"webhook_allow_private": "127.0.0.1", "webhook_limit": 0, "console_hidden_fields": [HIDDEN_FIELD]}
    app = rota.App(settings=rota.Settings(dsn=dsn, **settings))

    async def work(ctx: rota.Context, payload: dict):
        word, card = ctx.job.tenant or DEPLOYMENT, payload["user"][HIDDEN_FIELD]
        text = f"{card} {payload['note']}"

        async def issue():
            # A hidden field's name matches in any letter case.
            return {HIDDEN_FIELD.title(): f"{SECRET}-step", "text": text}

        async def charge():
            raise ValueError(f"{word} cannot use {card!r} or {issued} {MARKUP}") from KeyError(text)

        ctx.log.info(text, about=text, **{HIDDEN_FIELD: f"{SECRET}-log"})
        ctx.progress(0.5, text)
        await ctx.emit(text)
        issued = (await ctx.step(f"{word}-issue", issue))[HIDDEN_FIELD.title()]
        match payload.get("then"):
            case "fail":
                await ctx.step(f"{word}-charge", charge)
            case "wait":
                await ctx.wait("approval", type=int)
            case "sleep":
                await ctx.sleep("rest", 3600)
        return {"text": text, HIDDEN_FIELD: f"{SECRET}-result"}

    for kind in ("shared", *(things.kind for things in owners())):
        app.job(kind, max_tries=1)(work)

    @app.cron("0 3 1 1 *")
    async def clean_up(ctx: rota.Context):
        pass

    return app


async def add_jobs(app: rota.App) -> list[Things]:
    """Adds jobs in every state for each owner."""
    everyone = owners()
    async with working(app):
        parent = await app.enqueue("shared", everyone[-1].payload, delay_s=3600)
        for things in everyone:
            await _run_jobs(app, things, parent.id)
    await query(app, "INSERT INTO rota.declared_kinds VALUES ('call', '{default}', '{}')")
    await query(app, "UPDATE rota.declared_kinds SET signature = $1::jsonb WHERE kind = 'call'", CALL.as_json())
    for things in everyone:
        payload = {"args": [things.payload["note"], f"{SECRET}-argument"], "kwargs": {}}
        for kind in ("call", "undeclared"):
            error = f"{things.word} refused {SECRET}-argument"
            job_id = await one(app, "failed", kind=kind, payload=payload, error=error, tenant=things.tenant)
            things.jobs[kind] = str(job_id)
        (failure,) = await query(app, "SELECT fingerprint FROM rota.job_errors WHERE job_id = $1", things.failed)
        things.ids["fingerprint"] = failure["fingerprint"]
    return everyone


async def _run_jobs(app: rota.App, things: Things, parent) -> None:
    key = things.name(f"{SECRET}-payload")

    def new(then=None, kind=things.kind, **options):
        return app.new(kind, things.payload | {"then": then}, tenant=things.tenant, parent=parent, **options)

    ended = {
        "done": new(),
        "failed": new("fail", dedupe=rota.open_key(key), metadata={HIDDEN_FIELD: f"{SECRET}-metadata"}),
        "blocking": new("fail", order_key=key),
        "shared": new("fail", kind="shared"),
    }
    added = await run_jobs(app, *ended.values())
    queued = {
        "waiting": new("wait"),
        "sleeping": new("sleep"),
        "scheduled": new(delay_s=3600, key_limit=rota.KeyLimit(key, concurrency=1)),
        "blocked": new(order_key=key),
    }
    jobs = dict(zip([*ended, *queued], [*added, *await app.enqueue_many(queued.values())], strict=True))
    await suspended_at(app, jobs["waiting"], "approval")
    await suspended_at(app, jobs["sleeping"], "rest")
    things.jobs |= {name: str(job.id) for name, job in jobs.items()}


async def add_the_rest(site: Site, things: Things) -> None:
    """Creates one of everything but jobs."""
    app, tenant, name = site.app, things.tenant, things.name
    admin = await site.client(tenant=tenant)

    async def create(path, **body):
        response = await admin.post(f"/api{path}", json={key: value for key, value in body.items() if value})
        assert response.status_code == 200, response.text
        return response.json()

    await create("/accounts", name=things.account, password=PASSWORD, tenant=tenant)
    things.token = (await create("/tokens", name=f"{name('token')} {MARKUP}"))["token"]["id"]
    if tenant:
        await create("/pauses", scope="tenant", name=tenant, note=f"{name('pause')} {MARKUP}")
    code = await create("/runners/pairing-codes", tenant=tenant or name("runners"), name=f"{name('runner')} {MARKUP}")
    device = await Devices(await app._database()).pair(read_code(code["code"]), os.urandom(32))
    call = {"args": [things.payload["note"], f"{SECRET}-argument"], "kwargs": {}}
    schedule = {"name": name("schedule"), "tenant": tenant, "kind": "call", "payload": call, "cron": "0 3 1 1 *"}
    await (await site.client()).post("/api/schedules", json=schedule | {"order_key": name(f"{SECRET}-argument")})

    bulk = await create("/bulk-actions", action="cancel", kind=[name("nothing")])
    await finish_bulk_actions(app)
    await query(app, STILL_RUNNING, bulk["id"])

    target = await app.webhooks.add(f"http://127.0.0.1/{name('hook')}", tenant=tenant, description=MARKUP)
    await app.webhooks.emit(f"{things.word}.paid", things.payload, tenant=tenant)
    (delivery,) = await app.webhooks.deliveries(target.id)
    await query(app, REFUSED_BY_RECEIVER, delivery.id, target.id, f"Invalid body: {things.payload}")
    ids = {"device": device.device_id, "bulk": bulk["id"], "target": target.id, "delivery": delivery.id}
    things.ids |= {what: str(value) for what, value in ids.items()}


async def finish_bulk_actions(app: rota.App) -> None:
    """Runs the bulk actions, without waiting for the console's next poll."""
    runner = BulkRunner(await app._database())

    async def are_over():
        while await runner.step():
            pass
        return not await query(app, UNFINISHED)

    await eventually(are_over)


UNFINISHED = "SELECT FROM rota.bulk_actions WHERE state = 'running' AND claimed_by IS DISTINCT FROM 'elsewhere'"
STILL_RUNNING = """
    UPDATE rota.bulk_actions SET state = 'running', ended_at = NULL, claimed_by = 'elsewhere',
           claimed_at = now() + interval '1 day' WHERE id = $1"""
REFUSED_BY_RECEIVER = """
    INSERT INTO rota.webhook_tries (delivery_id, target_id, started_at, duration_s, status, error, response)
    VALUES ($1, $2, now(), 0.1, 422, 'HTTP 422', $3)"""
