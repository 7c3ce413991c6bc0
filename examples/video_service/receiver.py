"""Stands in for your customer and your CDN: prints each event whose signature is valid, and serves the videos."""

import asyncio
import json

from aiohttp import web
from service import app
from standardwebhooks import Webhook, WebhookVerificationError


async def serve(request: web.Request) -> web.Response:
    key = f"videos/{request.match_info['name']}"
    if (found := await app.objects.stat(key)) is None:
        raise web.HTTPNotFound
    return web.Response(body=await app.objects.read(key), content_type=found.content_type)


async def main() -> None:
    async def receive(request: web.Request) -> web.Response:
        try:
            event = Webhook(target.secret).verify(await request.read(), dict(request.headers))
        except WebhookVerificationError:
            raise web.HTTPUnauthorized from None
        print(event["type"], json.dumps(event["data"]))
        print(f"ffplay {url}/{event['data']['video']['playlist']}", flush=True)
        return web.Response(status=204)

    site = web.Application()
    site.add_routes([web.post("/events", receive), web.get("/videos/{name:.+}", serve)])
    server = web.AppRunner(site)
    await server.setup()
    await web.TCPSite(server, "127.0.0.1", 0).start()
    url = f"http://127.0.0.1:{server.addresses[0][1]}"
    async with app:
        target = await app.webhooks.add(f"{url}/events", event_types=["video.*"])
        print(f"Listening at {url}", flush=True)
        try:
            await asyncio.Event().wait()
        finally:
            await app.webhooks.remove(target)
            await server.cleanup()


if __name__ == "__main__":
    asyncio.run(main())
