"""A webhook receiver on loopback, and an app with a worker that sends to it."""

import asyncio
import json
import time
from collections import defaultdict
from contextlib import asynccontextmanager
from dataclasses import dataclass

from aiohttp import web
from standardwebhooks import Webhook, WebhookVerificationError

import rota

WAIT_S = 60


@dataclass
class Request:
    headers: dict
    body: bytes
    at: float

    @property
    def event(self):
        return json.loads(self.body)

    def is_signed_with(self, secret):
        try:
            Webhook(secret).verify(self.body, self.headers)
        except WebhookVerificationError:
            return False
        return True


class Receiver:
    """Records the requests to each path. `answers[path]` is a status, or a coroutine function that responds."""

    def __init__(self):
        self.requests = defaultdict(list)
        self.answers = {}
        self.released = asyncio.Event()
        self.at_once = self.most_at_once = 0
        self.port = None

    def url(self, path, host="127.0.0.1"):
        return f"http://{host}:{self.port}/{path}"

    def events(self, path):
        return [request.event for request in self.requests[path]]

    async def hang(self, _request):
        """An answer that comes only once `released` is set."""
        await self.released.wait()
        return web.Response()

    async def handle(self, request):
        path = request.match_info["path"]
        self.requests[path].append(Request(dict(request.headers), await request.read(), time.monotonic()))
        answer = self.answers.get(path, 204)
        self.at_once += 1
        self.most_at_once = max(self.most_at_once, self.at_once)
        try:
            return web.Response(status=answer) if isinstance(answer, int) else await answer(request)
        finally:
            self.at_once -= 1


@asynccontextmanager
async def receiving(ssl_context=None):
    receiver, app = Receiver(), web.Application()
    app.router.add_route("*", "/{path}", receiver.handle)
    runner = web.AppRunner(app, access_log=None, handler_cancellation=True)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=ssl_context).start()
    receiver.port = runner.addresses[0][1]
    try:
        yield receiver
    finally:
        receiver.released.set()
        await runner.cleanup()


def make_app(dsn, **settings):
    defaults = {"webhook_allow_private": "127.0.0.1", "webhook_retry_base_s": 0, "poll_s": 0.05, "stop_grace_s": 0}
    return rota.App(settings=rota.Settings(dsn=dsn, **defaults | settings))


@asynccontextmanager
async def working(app):
    worker = app.worker()
    task = asyncio.create_task(worker.run())
    try:
        await asyncio.wait_for(worker.ready.wait(), WAIT_S)
        yield worker
    finally:
        worker.stop()
        await task


async def eventually(condition):
    """Polls a function or coroutine function until it returns a true value, and returns that."""
    async with asyncio.timeout(WAIT_S):
        while True:
            found = condition()
            if found := await found if asyncio.iscoroutine(found) else found:
                return found
            await asyncio.sleep(0.02)


async def reach(app, target, state, count=1):
    """Waits until `count` of a target's deliveries are in this state and their jobs have stopped, and returns them.

    A worker stores a delivery's state first, then its target's failures, and the job's outcome last.
    """
    running = "SELECT 1 FROM rota.open_jobs WHERE state = 'leased' AND id = ANY($1)"

    async def found():
        page = await app.webhooks.deliveries(target, state=state, limit=1000)
        return len(page) >= count and not await sql(app, running, [one.job_id for one in page]) and page.items

    return await eventually(found)


async def sql(app, text, *args):
    return [tuple(row) for row in await (await app._database()).fetch(text, *args)]


async def drained(app):
    async def is_empty():
        return not await sql(app, "SELECT 1 FROM rota.open_jobs LIMIT 1")

    await eventually(is_empty)
