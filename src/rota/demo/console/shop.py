"""The console demo's application: the background jobs of a service that hosts online shops, one tenant per shop.

The handlers are written as a user would write them, bugs included. They fail on bad input and on errors of the partner
service, and they sleep where a real one would wait for a mail server or a search index.
"""

import asyncio
import csv
import hashlib
import json
import time
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final

import aiohttp

from rota.app import App
from rota.demo.console.media import tone
from rota.interfaces.sessions import Target
from rota.queue.job import BatchCounts
from rota.queue.limits import Rate
from rota.queue.outcomes import Fail, Snooze
from rota.queue.pass_run import PassRun
from rota.queue.retry import Exponential, Fixed
from rota.runners.media.expectation import Media
from rota.settings import Settings
from rota.worker.io.execution.ctx.context import Context

VIDEO: Final = "uploads/product.mp4"
"""The key of the video that the runners cut."""
PARTNER_TIMEOUT_S: Final = 2.0
TEMPLATES: Final = {
    "receipt": "Thank you for order {order}. We have charged {total}.",
    "shipped": "Order {order} is on its way. Your tracking number is {tracking}.",
    "refund": "We have received your return, and refunded order {order}.",
    "review": "How did you like order {order}?",
}
PROMPT: Final[dict[str, Any]] = {"lease_s": 60, "heartbeat_s": 1}
"""Writes progress every second, so that the console shows it moving."""


@dataclass(frozen=True, slots=True)
class Order:
    """An order to be paid."""

    order: int
    total: str
    card: str
    email: str


@dataclass(frozen=True, slots=True)
class Email:
    """A message, and the values for its template."""

    to: str
    template: str
    values: dict[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Upload:
    """A CSV file of products."""

    name: str
    lines: list[str]


@dataclass(frozen=True, slots=True)
class Return:
    """The items of an order that a customer sends back."""

    order: int
    skus: list[str]
    email: str


@dataclass(frozen=True, slots=True)
class Statement:
    """The follow-up of a batch of invoices."""

    run: int
    batch: BatchCounts


@dataclass(frozen=True, slots=True)
class Clip:
    """A preview to cut, and the runners that may do it."""

    target: Target


def make_app(settings: Settings, *, partner: str) -> App:
    """Builds the application. `partner` is the URL of the payment and warehouse service."""
    app = App(settings=settings)
    _add_orders(app, partner)
    _add_returns(app, partner)
    _add_catalogue(app, partner)
    _add_media(app)
    _add_periodic_tasks(app)
    return app


async def call_partner(url: str, body: dict[str, Any]) -> Any:
    """Sends a request to the partner service, and returns its JSON response."""
    timeout = aiohttp.ClientTimeout(total=PARTNER_TIMEOUT_S)
    async with aiohttp.ClientSession(timeout=timeout) as session, session.post(url, json=body) as response:
        response.raise_for_status()
        return json.loads(await response.text())


def render(email: Email) -> str:
    """Fills in the template of a message."""
    return TEMPLATES[email.template].format(**email.values)


def parse_product(row: dict[str, str]) -> dict[str, Any]:
    """Converts one row of an uploaded file."""
    return {"sku": row["sku"], "price": float(row["price"])}


def _add_orders(app: App, partner: str) -> None:
    @app.job(max_tries=4, retry=Exponential(first_s=3))
    async def charge_card(ctx: Context, order: Order) -> Any:
        payment = await call_partner(f"{partner}/payments", {"amount": order.total, "card": order.card})
        if payment["status"] == "declined":
            return Fail("The card was declined.")
        ctx.log.info("card charged", order=order.order, total=order.total)
        await app.webhooks.emit("order.paid", {"order": order.order, "total": order.total}, tenant=ctx.job.tenant)
        receipt = Email(order.email, "receipt", {"order": order.order, "total": order.total})
        ctx.enqueue(send_email, receipt, tenant=ctx.job.tenant, child=True)
        return payment

    @app.job(rate=Rate(10, per_s=5), fair=True, retry=Fixed(4))
    async def send_email(ctx: Context, email: Email) -> dict[str, Any]:
        text = render(email)
        await asyncio.sleep(0.2)
        return {"to": email.to, "characters": len(text)}

    @app.job
    async def send_newsletter(ctx: Context, payload: dict[str, Any]) -> None:
        await asyncio.sleep(0.5)

    @app.job(limit=2)
    def render_invoice(ctx: Context, payload: dict[str, Any]) -> dict[str, str]:
        time.sleep(0.8)
        return {"total": str(sum(map(Decimal, payload["amounts"])))}

    @app.job
    def send_statement(ctx: Context, statement: Statement) -> dict[str, int]:
        ctx.log.info("statement sent", invoices=statement.batch.done)
        return {"invoices": statement.batch.done}


def _add_returns(app: App, partner: str) -> None:
    @app.job
    async def inspect_item(ctx: Context, sku: str) -> str:
        await asyncio.sleep(0.6)
        return "as new"

    @app.job(max_tries=4, retry=Fixed(1))
    async def process_return(ctx: Context, returned: Return) -> Any:
        order = {"order": returned.order}
        await ctx.step("create-label", call_partner, f"{partner}/labels", order)
        await ctx.wait("parcel-received", timeout_s=14 * 86_400)
        items = [await ctx.spawn(f"inspect-{sku}", inspect_item, sku) for sku in returned.skus]
        await ctx.join("inspections", items)
        await ctx.sleep("cool-off", 2)
        refund = await ctx.step("refund", call_partner, f"{partner}/refunds", order)
        await ctx.spawn("confirm", "send_email", Email(returned.email, "refund", order))
        return refund


def _add_catalogue(app: App, partner: str) -> None:
    @app.job(max_tries=2, retry=Fixed(5), tenant_limit=1, **PROMPT)
    def import_products(ctx: Context, upload: Upload) -> dict[str, int]:
        rows = list(csv.DictReader(upload.lines))
        ctx.log.info("import started", file=upload.name, rows=len(rows))
        for number, row in enumerate(rows, start=1):
            product = parse_product(row)
            if not product["price"]:
                ctx.log.warning("product has no price", sku=product["sku"], line=number + 1)
            ctx.enqueue(index_product, product, tenant=ctx.job.tenant, child=True)
            ctx.progress(number / len(rows), f"row {number} of {len(rows)}")
            time.sleep(1)
        ctx.log.info("import finished", products=len(rows))
        return {"products": len(rows)}

    @app.job(limit=3)
    async def index_product(ctx: Context, product: dict[str, Any]) -> str:
        await asyncio.sleep(0.3)
        return hashlib.sha256(product["sku"].encode()).hexdigest()[:12]

    @app.job(max_tries=2, retry=Fixed(6))
    async def sync_inventory(ctx: Context, payload: dict[str, Any]) -> Any:
        stock = await call_partner(f"{partner}/stock", payload)
        if stock.get("closed"):
            return Snooze(900, reason="The warehouse is closed for stocktaking.")
        return stock

    @app.job(fleet_limit=1, **PROMPT)
    async def rebuild_search_index(ctx: Context, payload: dict[str, int]) -> None:
        shards = payload["shards"]
        for shard in range(1, shards + 1):
            await asyncio.sleep(2)
            ctx.log.info("shard rebuilt", shard=shard)
            ctx.progress(shard / shards, f"shard {shard} of {shards}")

    # The demo starts no worker with this role.
    @app.job(queue="gpu")
    async def train_recommendations(ctx: Context) -> None:
        await asyncio.sleep(5)


def _add_media(app: App) -> None:
    @app.job(queue="media", exec=["flac"], retry=Fixed(3), **PROMPT)
    async def convert_audio(ctx: Context, payload: dict[str, Any]) -> dict[str, int]:
        done = await ctx.run("flac", input=tone(payload["seconds"]))
        return {"bytes": len(done.output)}

    @app.job(queue="media", limit=4, retry=Fixed(3), **PROMPT)
    async def cut_preview(ctx: Context, clip: Clip) -> dict[str, Any]:
        async with ctx.session("video.compile", target=clip.target) as session:
            await session.stage("in.mp4", source=VIDEO)
            # Playback speed makes the session last long enough to watch, at little cost.
            arguments = ["-re", "-i", "in.mp4", "-t", "8", "-preset", "ultrafast", "-an", "out.mp4"]
            async for step in session.ffmpeg(arguments):
                ctx.progress(step.fraction, step.detail)
            published = await session.publish(
                "out.mp4", to=f"previews/{ctx.job.tenant}.mp4", expect=Media(duration_s=8, video=True, format="mp4")
            )
        return {"key": published.key, "bytes": published.bytes}


def _add_periodic_tasks(app: App) -> None:
    @app.every(seconds=20, first_after_s=0)
    async def refresh_exchange_rates(ctx: Context) -> None:
        await asyncio.sleep(0.5)

    @app.cron("* * * * *")
    async def expire_carts(ctx: Context, run: PassRun) -> None:
        ctx.log.info("carts expired", before=run.due_at.isoformat())

    @app.cron("30 6 * * mon-fri", tz="Europe/Berlin")
    async def email_sales_report(ctx: Context, run: PassRun) -> str:
        return f"sales until {run.due_at:%Y-%m-%d}"
