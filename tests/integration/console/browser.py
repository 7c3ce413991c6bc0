"""Chromium through Playwright, which is imported on first use because `./dev test` does not install it."""

import contextlib
import importlib.util
import os
import shutil

from tests.postgres_servers import unavailable

WAIT_MS = 60_000
ZONE = "Australia/Darwin"
"""Every browser is at UTC+09:30, so that a test notices a time that is shown or read in UTC."""
PROGRAMS = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
"""The headless shell opens a page in a fifth of the CPU time, because it draws no browser window."""
CHROMIUM_FLAGS = (
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)


@contextlib.asynccontextmanager
async def chromium():
    """Starts the installed Chromium, or skips the test."""
    path = next(filter(None, map(shutil.which, PROGRAMS)), None)
    if path is None or not importlib.util.find_spec("playwright"):
        unavailable("chromium", "Chromium or Playwright is not installed")
    from playwright import async_api

    async_api.expect.set_options(timeout=WAIT_MS)
    async with async_api.async_playwright() as playwright:
        environ = {**os.environ, "TZ": ZONE}
        browser = await playwright.chromium.launch(executable_path=path, args=CHROMIUM_FLAGS, env=environ)
        yield browser
        await browser.close()


def expect(actual, message=None):
    """Playwright's `expect`."""
    from playwright import async_api

    return async_api.expect(actual, message)


async def accessibility_report(page, options):
    """Returns axe's report of the page's violations, or an empty string if it has none."""
    from axe_playwright_python.async_playwright import Axe

    results = await Axe().run(page, options={"resultTypes": ["violations"], "preload": False, **options})
    return results.generate_report() if results.violations_count else ""
