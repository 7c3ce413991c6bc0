"""`rota console`: its options, proxies, and a database that comes and goes."""

import asyncio
import signal
import socket
import ssl
from dataclasses import replace

import httpx
import pytest
from starlette.requests import Request
from starlette.responses import JSONResponse

from rota import Settings
from rota.console.accounts.io.store import Accounts
from rota.console.hosting.io.server import serve
from rota.io.net.loopback import free_port
from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.settings import checks
from tests.integration.certificates import make_authority
from tests.integration.console.browser import chromium, expect
from tests.integration.console.hosting.servers import client, console_process, new_page, nginx, use_the_overview
from tests.integration.console.sites import PASSWORD
from tests.integration.programs import ROTA, run, run_rota, until
from tests.pages import ROOT, blocks_of

pytestmark = pytest.mark.ci

FORWARDED = {
    "X-Forwarded-For": "192.0.2.1, 198.51.100.7",
    "X-Forwarded-Proto": "https",
    "X-Forwarded-Host": "ops.example.com",
    "X-Forwarded-Prefix": "/queue/",
}


async def echo(scope, receive, send):
    request = Request(scope)
    facts = {"prefix": scope["root_path"], "path": scope["path"], "url": str(request.url), "client": scope["client"][0]}
    await JSONResponse(facts)(scope, receive, send)


async def seen_by_the_console(app, path, headers=None, **settings):
    async with (
        serve(echo, app, replace(Settings(console_port=0), **settings)) as url,
        httpx.AsyncClient(trust_env=False) as browser,
    ):
        return (await browser.get(httpx.URL(url).join(path), headers=headers)).json()


@pytest.mark.parametrize(
    ("prefix", "requested", "headers", "path"),
    [
        ("/rota", "/jobs", {}, "/rota/jobs"),
        ("/jobs", "/jobs", {"X-Forwarded-Prefix": "/jobs"}, "/jobs/jobs"),
        ("/rota", "/jobs", {"X-Forwarded-Prefix": "https://example.com"}, "/rota/jobs"),
    ],
)
async def test_the_prefix_is_restored_if_a_proxy_has_stripped_it(app, prefix, requested, headers, path):
    seen = await seen_by_the_console(app, requested, headers, console_prefix=prefix)
    assert (seen["prefix"], seen["path"]) == (prefix, path)


@pytest.mark.parametrize(("proxies", "trusted"), [(" 127.0.0.0/8, ::1", True), ("10.0.0.5", False), ("None", False)])
async def test_only_a_trusted_proxy_may_forward_headers(app, proxies, trusted):
    seen = await seen_by_the_console(app, "/jobs", FORWARDED, console_trusted_proxies=checks.proxies(proxies))
    if trusted:
        assert (seen["url"], seen["client"]) == ("https://ops.example.com/queue/jobs", "198.51.100.7")
    else:
        assert seen["url"].startswith("http://127.0.0.1:")
        assert (seen["path"], seen["client"]) == ("/jobs", "127.0.0.1")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--prefix", "https://example.com/rota"], "use a path such as /rota"),
        (["--trusted-proxies", "nginx"], "IP addresses or networks"),
        (["--cert", "missing.pem"], "The certificate missing.pem cannot be used"),
        (["--cert-key", "server.key"], "no certificate"),
        (["--dsn", "mysql://shop", "--port", "0"], "Invalid database address"),
        ([], "another program has this port"),
    ],
)
def test_bad_options_are_refused_with_the_reason(tmp_path, migrated_dsn, options, message):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        done = run_rota(["console", "--port", port, *options], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    assert done.status == 2
    assert message in " ".join(done.err.split())


def test_it_serves_https_without_its_database_and_recovers(tmp_path, fast_place):
    database = EmbeddedPostgres(fast_place / "console-outage", fsync=False)
    with database:
        dsn = database.dsn
    (tmp_path / "rota.toml").write_text("[limits]\nthumbnail = 2\n")  # as the workers have it
    authority, _ = make_authority(tmp_path)
    options = "--cert", "server.pem", "--cert-key", "server.key", "--prefix", "rota"
    with (
        console_process(tmp_path, *options, ROTA_DSN=dsn) as (server, url),
        client(url, verify=ssl.create_default_context(cafile=authority), follow_redirects=True) as browser,
    ):

        def check_outage():
            page = browser.get("/")
            assert page.status_code == 503 and "The database is unavailable" in page.text
            until(lambda: browser.get("/readyz").status_code == 503, "the console is unready")
            assert browser.get("/healthz").status_code == 200

        server.says("The console keeps trying")
        check_outage()
        with database:
            server.says("rota migrate up")
            assert browser.get("/readyz").status_code == 503
            asyncio.run(migrate.up(Target(dsn)))
            server.says("There are no accounts yet. Create one with: rota accounts add")
            add = [*ROTA, "accounts", "add", "admin", "--role", "admin", "--dsn", dsn]
            assert run(add, folder=tmp_path, stdin=PASSWORD).status == 0
            browser.get("/login")
            fields = {"csrf": browser.cookies["rota_csrf"], "name": "admin", "password": PASSWORD}
            assert browser.post("/login", data=fields).url == url
            assert all(cookie.secure for cookie in browser.cookies.jar)
        check_outage()
        with database:
            until(lambda: browser.get("/readyz").text == "ready\n", "the console is ready")
            assert browser.get("/api/admin/jobs").json() == {"jobs": [], "failed": []}
            server.signal(signal.SIGTERM)
            assert server.status() == 0
    assert "Traceback" not in server.err


async def test_a_browser_uses_it_behind_nginx_with_the_documented_configuration(tmp_path, app, migrated_dsn):
    (location,) = (block.text for block in blocks_of(ROOT / "docs/guide/console.md") if block.language == "nginx")
    with console_process(tmp_path, "--prefix", "/rota", ROTA_DSN=migrated_dsn) as (_, direct):
        port = httpx.URL(direct).port
        # A slash after the address makes nginx strip the prefix.
        servers = {free_port(): location.replace("8770", f"{port}{slash}") for slash in ("", "/")}
        async with app, chromium() as browser:
            await Accounts(await app._database()).add("admin", password=PASSWORD, role="admin")
            with nginx(tmp_path, servers):
                for url in (f"http://127.0.0.1:{front}/rota" for front in servers):
                    async with new_page(browser) as page:
                        await page.goto(url)
                        await expect(page).to_have_url(f"{url}/login")
                        await page.locator("[name=name]").fill("admin")
                        await page.get_by_label("Password").fill(PASSWORD)
                        await page.keyboard.press("Enter")
                        await use_the_overview(page, app, url)
