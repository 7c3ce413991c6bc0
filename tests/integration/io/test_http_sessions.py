"""HTTP clients leave no connection open, even if a request follows `close` or their shutdown is cancelled."""

import asyncio
import contextlib
import gc
import weakref

import aiohttp
import pytest
from aiohttp import web

import rota
from rota.objects.io.from_settings import store_of
from rota.runners.client.io.from_settings import client_of, engine_of
from rota.settings import Settings
from tests.integration.objects.faulty_proxy import serving


@pytest.fixture
def sessions(monkeypatch):
    made, init = [], aiohttp.ClientSession.__init__

    def record(session, *args, **options):
        init(session, *args, **options)
        made.append(session)

    monkeypatch.setattr(aiohttp.ClientSession, "__init__", record)
    return made


@contextlib.asynccontextmanager
async def gateway_and_store():
    """Yields the settings for a server that accepts every request, but does not end a long poll."""

    async def respond(request):
        if "wait" in request.query:
            await asyncio.Event().wait()
        return web.Response(status=204)

    async with serving(respond) as address:
        yield Settings(
            gateway_url=address,
            gateway_token="the token of the tests",
            objects="s3://media",
            objects_endpoint=address,
            objects_key_id="key",
            objects_secret="secret",
        )


@pytest.mark.parametrize(("make", "method"), [(client_of, "cancel"), (store_of, "delete")])
def test_a_session_that_is_opened_after_close_ends_with_the_loop(sessions, make, method):
    async def main():
        async with gateway_and_store() as settings:
            client = make(settings)
            await getattr(client, method)("x")
            await client.close()
            await getattr(client, method)("x")

    asyncio.run(main())
    assert [session.closed for session in sessions] == [True, True]


async def test_an_engine_closes_its_connections_if_its_stop_is_cancelled(sessions):
    async with gateway_and_store() as settings:
        engine = engine_of(settings)
        await engine.client.cancel("x")
        await engine._services.objects.delete("x")
        engine._endings.finish("x", None, then=lambda _: None)
        stopping = asyncio.create_task(engine.stop())
        await asyncio.sleep(0)
        stopping.cancel()
        await asyncio.wait([stopping])
        assert [session.closed for session in sessions] == [True, True]
        assert not engine._endings._tasks


async def test_an_app_that_is_garbage_collected_closes_its_connections_without_a_warning():
    """This happens to an app that is dropped after a synchronous call, because the shared loop outlives the call."""
    async with gateway_and_store() as settings:
        app = rota.App(settings=settings)
        await app.objects.delete("x")
        connector = weakref.ref(app.objects._store._client._session.get().connector)
        del app
        gc.collect()
        async with asyncio.timeout(60):
            while (alive := connector()) is not None and not alive.closed:
                await asyncio.sleep(0.01)
