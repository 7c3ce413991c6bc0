"""A console on a loopback port, with HTTP clients and browser pages that are logged in as any user."""

import asyncio
import contextlib
import os
import re
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import httpx
from starlette.applications import Starlette
from starlette.routing import Mount

import rota
from rota.console import Console
from rota.console.accounts.io.sessions import Sessions
from rota.console.accounts.io.store import Accounts
from rota.io.net.server import HttpServer, ListenAddress
from tests.integration.console.browser import WAIT_MS, ZONE, accessibility_report, chromium

PREFIX = "/ops/rota"
"""All tests run under a prefix, so that a link which forgets it fails."""
PASSWORD = "correct horse battery"
MARKUP = '<img src=x onerror="window.injected=1">\'"&'
"""A text that would run a script if a page did not escape it."""
CLIENT_OPTIONS = {"timeout": WAIT_MS / 1000, "trust_env": False, "verify": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)}
"""A client trusts no certificate, because loading the usual ones takes longer than most tests."""


class Client(httpx.AsyncClient):
    """An HTTP client whose paths are relative to the console."""

    async def submit(self, operation, **fields):
        """Posts a form to an operation, as a browser without scripts does."""
        return await self.post_form(f"/actions/{operation}", **fields)

    async def post_form(self, path, /, **fields):
        """Posts a form with a valid CSRF token."""
        if "rota_csrf" not in self.cookies:
            await self.get("/no-such-page")
        return await self.post(path, data={"csrf": self.cookies["rota_csrf"], **fields})


class Site:
    """A running console. `url` includes the prefix, and `accounts_app` is on the database that has the accounts."""

    def __init__(self, app: rota.App, console: Console, url: str, stack: contextlib.AsyncExitStack):
        self.app, self.console, self.url = app, console, url
        self.accounts_app = app
        self._stack = stack
        self._sessions = {}
        self._browser = None
        self.faults = []
        """Script errors, violations of the content security policy, foreign requests and 500s in any browser page."""

    async def anonymous(self) -> Client:
        return await self._stack.enter_async_context(Client(base_url=self.url, **CLIENT_OPTIONS))

    async def client(self, role="admin", *, tenant=None, payloads=True) -> Client:
        """Returns a client with the session cookie of such a user."""
        client = await self.anonymous()
        client.cookies.set(*await self._session(role, tenant, payloads))
        return client

    async def page(self, path="/", role="admin", *, tenant=None, payloads=True, **options):
        """Opens a page in Chromium. A role of None is anonymous, and `options` go to Playwright's `new_context`.

        The browser has already reported its time zone, `ZONE`. With `timezone_id`, it is on its first visit.
        """
        if self._browser is None:
            self._browser = await self._stack.enter_async_context(chromium())
        context = await self._browser.new_context(**{"viewport": {"width": 1360, "height": 900}, **options})
        context.set_default_timeout(WAIT_MS)
        cookies = [] if "timezone_id" in options else [("rota_zone", ZONE)]
        if role is not None:
            cookies.append(await self._session(role, tenant, payloads))
        for name, value in cookies:
            await context.add_cookies([{"name": name, "value": value, "domain": "127.0.0.1", "path": PREFIX}])
        page = await context.new_page()
        record_faults(page, self.faults)
        await page.goto(self.url + path)
        return page

    async def _session(self, role, tenant, payloads):
        key = role, tenant, payloads
        if key not in self._sessions:
            database = await self.accounts_app._database()
            name = f"{role}{len(self._sessions) + 1}"
            account = await Accounts(database).add(name, password=None, role=role, tenant=tenant, payloads=payloads)
            self._sessions[key] = "rota_session", await Sessions(database).open(account)
        return self._sessions[key]


@contextlib.asynccontextmanager
async def serving(app: rota.App, *, prefix=PREFIX, accounts_app=None, **options) -> AsyncIterator[Site]:
    """Mounts a console of this app under a prefix. `options` go to `Console`. The app is stopped at the end."""
    console = Console(app, **options)
    server = HttpServer("The console", ListenAddress())
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(app.stop)
        stack.push_async_callback(console.stop)
        await server.start(Starlette(routes=[Mount(prefix, console)]) if prefix else console)
        stack.push_async_callback(server.stop)
        site = Site(app, console, server.address + prefix, stack)
        site.accounts_app = accounts_app or app
        yield site
        assert site.faults == []


def record_faults(page, faults: list[str]) -> None:
    """Appends whatever must never happen in a page of the console."""
    page.on("pageerror", lambda error: faults.append(f"script error: {error}"))
    page.on("console", lambda line: "Content Security Policy" in line.text and faults.append(line.text))
    page.on("request", lambda one: one.url.startswith("http://127.0.0.1:") or faults.append(f"request to {one.url}"))
    page.on("response", lambda one: one.status == 500 and faults.append(f"500 from {one.url}"))


async def update_now(page) -> None:
    """Starts the page's next live update at once, as returning to its tab does."""
    await page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")


async def check_page(page, name: str) -> None:
    """Checks accessibility in both themes, that no markup was injected, and that the page fits a phone.

    If ROTA_DEV_SCREENSHOTS names a folder, it also saves `NAME-light.png`, `NAME-dark.png` and `NAME-phone.png` there.
    """
    assert await page.evaluate("window.injected") is None
    assert await page.locator("main img, main script").count() == 0
    for theme, rules in (("dark", {"runOnly": ["color-contrast"]}), ("light", {})):
        await page.emulate_media(color_scheme=theme)
        await _screenshot(page, f"{name}-{theme}")
        report = await accessibility_report(page, rules)
        assert not report, f"{theme} theme: {report}"
    size = page.viewport_size
    await page.set_viewport_size({"width": 375, "height": 740})
    await _screenshot(page, f"{name}-phone")
    assert await page.evaluate("document.documentElement.scrollWidth") <= 375, "the page is wider than a phone"
    for table in await page.locator(".scroll:has(.stacked)").all():
        assert await table.evaluate("one => one.scrollWidth <= one.clientWidth"), "a part of a table is off screen"
    await page.set_viewport_size(size)


async def _screenshot(page, name: str) -> None:
    if folder := os.environ.get("ROTA_DEV_SCREENSHOTS"):
        await page.screenshot(path=Path(folder, f"{name}.png"), full_page=True)


def text_of(response: httpx.Response) -> str:
    """Returns the text of a page without its tags, with single spaces. Entities stay escaped."""
    return " ".join(re.sub(r"<[^>]*>", " ", response.text).split())


async def eventually(check, *, timeout_s: float = WAIT_MS / 1000):
    """Calls a coroutine function until it returns a true value, and returns that."""
    async with asyncio.timeout(timeout_s):
        while not (value := await check()):
            await asyncio.sleep(0.05)
    return value
