"""Webhooks through Squid. Every target is a receiver on loopback, whose name Squid reads from its own hosts file."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from aiohttp import web

from rota.io.net.loopback import free_port, is_listening
from rota.webhooks.addresses import AddressRule
from tests.integration.certificates import make_authority
from tests.integration.webhooks.receivers import eventually, make_app, receiving, working
from tests.integration.webhooks.test_sender import FakeResolver, post, post_each
from tests.pages import ROOT, blocks_of
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

NAMES = "acl listed dstdomain -n hooks.test\nhttp_access deny !listed"
PASSWORD = """
auth_param basic program /bin/sh FOLDER/login
acl known proxy_auth REQUIRED
http_access deny !known
"""
LOGIN = 'while read -r line; do if [ "$line" = "me secret" ]; then echo OK; else echo ERR; fi; done'
(MANUAL,) = (block.text for block in blocks_of(ROOT / "docs/guide/webhooks.md") if block.language == "squid")
STOCK = Path("/etc/squid/squid.conf")


@pytest.fixture
async def secure(tmp_path, monkeypatch):
    authority, tls = make_authority(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority))
    async with receiving(tls) as started:
        yield started


@contextlib.asynccontextmanager
async def squid(secure, rules=""):
    """Runs Squid with `rules` above its stock rules, and yields its address. The port of `secure` counts as 443."""
    program = shutil.which("squid", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None or not os.access(STOCK, os.R_OK):
        unavailable("squid", "Squid is not installed")
    stock = [line for line in STOCK.read_text().splitlines() if line.startswith(("acl ", "http_access "))]
    port = free_port()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)  # Squid gives up root
        (folder / "hosts").write_text("127.0.0.1 hooks.test unlisted.test\n")
        (folder / "login").write_text(LOGIN)
        lines = [
            f"http_port 127.0.0.1:{port}", f"hosts_file {folder}/hosts", "dns_nameservers 127.0.0.1",
            "visible_hostname proxy.test", "pid_filename none", "access_log none", "cache_log /dev/null",
            "netdb_filename none", "pinger_enable off", "shutdown_lifetime 0 seconds",
            f"acl SSL_ports port {secure.port}", rules.replace("FOLDER", name), *stock,
        ]  # fmt: skip
        (folder / "conf").write_text("\n".join(lines) + "\n")
        command, log = [program, "-N", "-d1", "-n", f"rota{port}", "-f", folder / "conf"], folder / "log"
        with log.open("w") as output, subprocess.Popen(command, stderr=output, cwd=folder) as process:
            try:
                await eventually(lambda: process.poll() is not None or "Accepting HTTP" in log.read_text())
                assert process.poll() is None, log.read_text()
                await eventually(lambda: is_listening(port))  # Squid logs that line before it listens
                yield f"127.0.0.1:{port}"
            finally:
                process.kill()
                for leftover in Path("/dev/shm").glob(f"rota{port}-*"):
                    leftover.unlink()


def urls_of(receiver, secure, host="hooks.test"):
    return [receiver.url("a", host), secure.url("a", host).replace("http:", "https:")]


@pytest.mark.parametrize("rules", ["", NAMES, PASSWORD], ids=["stock", "names", "password"])
async def test_a_worker_delivers_to_names_that_only_the_proxy_resolves(migrated_dsn, receiver, secure, rules):
    settings = {"webhook_proxy_resolves": True, "webhook_allow_private": False}
    async with (
        squid(secure, rules) as proxy,
        make_app(migrated_dsn, webhook_proxy=f"http://me:secret@{proxy}", **settings) as app,
        working(app),
    ):
        targets = [await app.webhooks.add(url) for url in urls_of(receiver, secure)]
        await app.webhooks.emit("order.paid", {})
        await eventually(lambda: receiver.requests["a"] and secure.requests["a"])
    for target, server in zip(targets, (receiver, secure), strict=True):
        request = server.requests["a"][0]
        assert request.is_signed_with(target.secret) and request.headers["Host"] == f"hooks.test:{server.port}"
        assert "Proxy-Authorization" not in request.headers


@pytest.mark.parametrize(("rules", "statuses"), [("", [None, 204]), (NAMES, [None, None])], ids=["stock", "names"])
async def test_a_refused_tunnel_to_an_address_names_the_setting(receiver, secure, rules, statuses):
    async with squid(secure, rules) as proxy:
        responses = await post_each(urls_of(receiver, secure), proxy=proxy, resolver=FakeResolver("127.0.0.1"))
    assert [response.status for response in responses] == statuses, responses
    assert "status 403" in responses[0].error and "webhook_proxy_resolves" in responses[0].error


async def test_a_refusal_of_the_proxy_is_not_logged_as_the_answer_of_the_target(receiver, secure):
    for rules, status in ((NAMES, 403), (MANUAL, 403), (PASSWORD, 407)):
        async with squid(secure, rules) as proxy:
            responses = await post_each(urls_of(receiver, secure, "unlisted.test"), proxy=proxy, proxy_resolves=True)
        for response in responses:
            assert (response.status, response.text) == (None, None)
            assert response.error.startswith("webhook_proxy ") and response.error.endswith(f"status {status}")
    assert not receiver.requests and not secure.requests


async def test_the_rules_of_the_manual_refuse_only_the_networks_that_they_list(receiver, secure):
    async with squid(secure, MANUAL.replace("127.0.0.0/8", "")) as proxy:
        responses = await post_each(urls_of(receiver, secure), proxy=proxy, proxy_resolves=True)
    assert [response.status for response in responses] == [204, 204]


async def test_a_failure_of_the_target_passes_the_proxy(receiver, secure):
    async def busy(request):
        return web.Response(status=429, text=request.raw_path, headers={"Retry-After": "7"})

    receiver.answers["a"], url = busy, receiver.url("a?to=%2F+b", "hooks.test")
    async with squid(secure) as proxy:
        for account, text in (("", "/a?to=%2F+b"), ("me:secret@", None)):
            responses = await post_each([url, url], proxy=f"http://{account}{proxy}", proxy_resolves=True)
            assert [(one.status, one.retry_after_s, one.text) for one in responses] == [(429, 7, text)] * 2


async def test_the_address_rule_still_applies_to_an_address_and_without_a_proxy(receiver, secure):
    options = {"proxy_resolves": True, "resolver": FakeResolver("127.0.0.1")}
    async with squid(secure) as proxy:
        responses = await post_each(urls_of(receiver, secure, "127.0.0.1"), AddressRule(), proxy=proxy, **options)
    responses.append(await post(receiver.url("a", "hooks.test"), AddressRule(), **options))
    assert all("loopback address" in response.error for response in responses)
