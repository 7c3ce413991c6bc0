"""Runs `rota console`, web servers and nginx as real processes, and takes a browser through a console."""

import contextlib
import os
import re
import socket
from pathlib import Path

import httpx

from rota.demo.balancers import find
from tests.integration.console.browser import expect
from tests.integration.console.sites import CLIENT_OPTIONS, WAIT_MS, record_faults, update_now
from tests.integration.programs import ROTA, running, until
from tests.postgres_servers import unavailable

CONSOLE_FILE = re.compile(r"/static/[^/]+$")


def client(url, **options):
    return httpx.Client(base_url=url, **CLIENT_OPTIONS | options)


@contextlib.contextmanager
def console_process(folder: Path, *options: str, **environ: str):
    """Runs `rota console` on a free port, and yields the process and the URL that it prints."""
    with running([*ROTA, "console", "--port", "0", *options], folder=folder, environ=environ, name="console") as server:
        yield server, re.search(r"console at (\S+)", server.says("console at "))[1]


@contextlib.contextmanager
def listening(argv, port: int, **options):
    """Runs a server, and waits until it accepts connections. `options` go to `running`."""
    with running(argv, **options) as server:

        def accepts():
            assert server.popen.poll() is None, server.out + server.err
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        until(accepts, f"a server on port {port}")
        yield server


def nginx(folder: Path, servers: dict[int, str]):
    """Runs nginx with one `server` block for each port, given its locations."""
    program = find("nginx")
    if program is None:
        unavailable("nginx", "nginx is not installed")
    temporary = "".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    blocks = "".join(f"server {{ listen 127.0.0.1:{port}; {text} }}" for port, text in servers.items())
    user = "user root;" if os.geteuid() == 0 else ""
    config = f"daemon off; pid nginx.pid; {user} events {{}} http {{ access_log off; {temporary} {blocks} }}"
    (folder / "nginx.conf").write_text(config)
    argv = [program, "-p", folder, "-e", "stderr", "-c", folder / "nginx.conf"]
    return listening(argv, list(servers)[-1], folder=folder, name="nginx")


@contextlib.asynccontextmanager
async def new_page(browser):
    """Yields a page without cookies. No script error may occur in it, and every file that it loads must exist."""
    faults = []
    page = await (await browser.new_context()).new_page()
    page.set_default_timeout(WAIT_MS)
    record_faults(page, faults)
    page.on("response", lambda one: one.status == 404 and CONSOLE_FILE.search(one.url) and faults.append(one.url))
    yield page
    await page.context.close()
    assert faults == []


async def use_the_overview(page, app, url: str) -> None:
    """On the overview at `url`: sees a pause appear by a live update, ends it, and follows a link."""
    await expect(page).to_have_url(re.compile(f"^{re.escape(url)}/?$"))
    await app.pause("thumbnail", note="Disk is full")
    await update_now(page)
    await page.locator("#pauses").get_by_role("button", name="Resume").click()
    await expect(page.get_by_role("status")).to_contain_text("are resumed")
    assert await app.pauses() == []
    await page.get_by_role("navigation", name="Main").get_by_role("link", name="Schedules").click()
    await expect(page).to_have_url(f"{url}/periodic")
