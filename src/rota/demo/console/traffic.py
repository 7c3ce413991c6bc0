"""The shops' activity in the console demo: enqueues jobs at believable rates until it is cancelled."""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable
from random import Random
from typing import Final

from rota.app import App
from rota.demo.console.partner import DECLINED_CARD
from rota.demo.console.shop import Clip, Email, Order, Return, Upload
from rota.errors import JobNotFound, SignalRefused
from rota.queue.job import open_key

TENANTS: Final = {"acme": 5, "blue-harbour": 3, "nordlicht": 2, "paper-kite": 1}
"""The shops, and how busy each is."""
RUNNER_TENANT: Final = "acme"
"""The shop that has paired a machine of its own."""


class Traffic:
    """Enqueues the jobs. Each activity gets the number of its round, and some rounds bring input that fails."""

    def __init__(self, app: App, random: Random) -> None:
        self._app = app
        self._random = random

    async def run(self) -> None:
        """Runs until cancelled."""
        await self._enqueue_waiting_jobs()
        activities = {
            self._order: 1.2,
            self._shipment: 3,
            self._upload: 20,
            self._inventory: 7,
            self._invoices: 60,
            self._search_index: 30,
            self._audio: 40,
            self._preview: 15,
            self._return: 25,
        }
        async with asyncio.TaskGroup() as group:
            for activity, interval_s in activities.items():
                group.create_task(self._repeat(activity, interval_s))

    async def _repeat(self, activity: Callable[[int], Awaitable[None]], interval_s: float) -> None:
        for number in itertools.count():
            await activity(number)
            await asyncio.sleep(interval_s * self._random.uniform(0.5, 1.5))

    def _tenant(self) -> str:
        return self._random.choices(list(TENANTS), list(TENANTS.values()))[0]

    def _price(self) -> str:
        return f"{self._random.uniform(4, 120):.2f}"

    async def _enqueue_waiting_jobs(self) -> None:
        app = self._app
        await app.pause("send_newsletter", note="The winter issue is being proofread.", paused_by="demo")
        for tenant in TENANTS:
            await app.enqueue("send_newsletter", {"issue": "winter"}, tenant=tenant)
        await app.enqueue("train_recommendations", tenant="acme")
        await app.enqueue("sync_inventory", {"warehouse": "leeds"}, tenant="blue-harbour")
        # This parcel never arrives, which leaves the signal for the visitor to send.
        await app.enqueue("process_return", Return(7999, ["P-00001"], "customer7999@example.com"), tenant="acme")
        await self._search_index(0)

    async def _order(self, number: int) -> None:
        order_id, tenant = 10_000 + number, self._tenant()
        card = DECLINED_CARD if number % 40 == 2 else "4242"
        order = Order(order_id, self._price(), card, f"customer{order_id}@example.com")
        await self._app.enqueue("charge_card", order, tenant=tenant)
        if number % 25 == 0:
            review = Email(order.email, "review", {"order": order_id})
            await self._app.enqueue("send_email", review, tenant=tenant, delay_s=3600)

    async def _shipment(self, number: int) -> None:
        order_id = 9000 + number
        tracking = {} if number % 12 == 0 else {"tracking": f"RR{self._random.randrange(10**9):09}"}
        email = Email(f"customer{order_id}@example.com", "shipped", {"order": order_id, **tracking})
        await self._app.enqueue("send_email", email, tenant=self._tenant())

    async def _return(self, number: int) -> None:
        order_id = 8000 + number
        returned = Return(order_id, [f"P-{number:03}{row:02}" for row in range(3)], f"customer{order_id}@example.com")
        job = await self._app.enqueue("process_return", returned, tenant=self._tenant())
        await asyncio.sleep(4)
        # A visitor may have cancelled the job, or sent the signal.
        with contextlib.suppress(JobNotFound, SignalRefused):
            await self._app.signal(job, "parcel-received")

    async def _upload(self, number: int) -> None:
        prices = [self._price() for _ in range(self._random.randint(8, 16))]
        prices[2] = "0"
        if number % 4 == 1:
            prices[5] = f'"{prices[5].replace(".", ",")}"'
        lines = ["sku,price", *(f"P-{number:03}{row:02},{price}" for row, price in enumerate(prices))]
        await self._app.enqueue("import_products", Upload(f"products-{number + 1}.csv", lines), tenant=self._tenant())

    async def _inventory(self, number: int) -> None:
        warehouse = "rotterdam" if number % 6 == 0 else self._random.choice(("hamburg", "lyon", "porto"))
        await self._app.enqueue("sync_inventory", {"warehouse": warehouse}, tenant=self._tenant())

    async def _invoices(self, number: int) -> None:
        app, tenant = self._app, self._tenant()
        invoices = []
        for row in range(1, 25):
            invoice = {"invoice": f"{number + 1}-{row:02}", "amounts": [self._price(), self._price()]}
            invoices.append(app.new("render_invoice", invoice, tenant=tenant))
        await app.enqueue_batch(invoices, then=app.new("send_statement", {"run": number + 1}, tenant=tenant))

    async def _search_index(self, _number: int) -> None:
        for tenant in self._random.sample(list(TENANTS), 2):
            key = open_key(f"search-index:{tenant}")
            await self._app.enqueue("rebuild_search_index", {"shards": 12}, tenant=tenant, dedupe=key)

    async def _audio(self, number: int) -> None:
        for track in range(1, 8):
            payload = {"track": f"episode-{number + 1}-{track}.wav", "seconds": self._random.randint(7, 13)}
            await self._app.enqueue("convert_audio", payload, tenant=self._tenant(), priority=10 * (track == 7))

    async def _preview(self, number: int) -> None:
        if number % 2:
            await self._app.enqueue("cut_preview", Clip("CloudPool"), tenant=self._tenant())
        else:
            await self._app.enqueue("cut_preview", Clip("OrgRunner"), tenant=RUNNER_TENANT)
