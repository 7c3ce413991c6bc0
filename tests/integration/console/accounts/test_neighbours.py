"""Logging in behind a gateway, and beside another installation on the same host."""

import pytest

import rota
from rota.console.accounts.io.store import Accounts
from rota.io.postgres.database import Target
from rota.io.postgres.migrate import up
from rota.settings import Settings
from tests.integration.console.sites import PASSWORD, serving, text_of


@pytest.fixture
async def browser(site):
    await Accounts(await site.app._database()).add("ops", password=PASSWORD, role="admin")
    return await site.anonymous()


async def test_a_gateways_own_token_neither_replaces_the_session_nor_admits_other_websites(browser):
    browser.headers["Authorization"] = "Bearer eyJhbGciOi.gateway.token"
    assert (await browser.get("/api/account")).status_code == 401
    await browser.post_form("/login", name="ops", password=PASSWORD)
    assert (await browser.get("/api/account")).json()["name"] == "ops"
    forged = await browser.post("/api/tokens", json={"name": "x"}, headers={"Sec-Fetch-Site": "same-site"})
    assert forged.status_code == 403

    browser.headers["Authorization"] = "Bearer rota_revoked"
    assert "invalid API token" in text_of(await browser.get("/", follow_redirects=True))


@pytest.mark.ci
async def test_two_installations_on_one_host_keep_their_own_sessions(browser, migrated_dsn):
    await up(Target(migrated_dsn, schema="other"))
    async with serving(rota.App(settings=Settings(dsn=migrated_dsn, schema="other"))) as other:
        await Accounts(await other.app._database()).add("dev", password=PASSWORD)

        async def names():
            return [(await browser.get(f"{url}/api/account")).json().get("name") for url in ("", other.url)]

        for _ in range(2):
            await browser.post_form("/login", name="ops", password=PASSWORD)
            await browser.post_form(f"{other.url}/login", name="dev", password=PASSWORD)
        assert await names() == ["ops", "dev"]
        assert browser.cookies["rota_session"].count(".") == 1
        changed = {"current_password": PASSWORD, "password": "another password"}
        assert (await browser.post("/api/account/password", json=changed)).status_code == 200
        await browser.post_form(f"{other.url}/logout")
        assert await names() == ["ops", None]
        await browser.post_form("/logout")
        assert "rota_session" not in browser.cookies
