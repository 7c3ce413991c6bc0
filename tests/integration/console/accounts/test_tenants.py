"""What a tenant's admin can learn about accounts, stale account forms, and the audit log of lockouts and tenants."""

import asyncio
import re

from click.testing import CliRunner

import rota
from rota.cli.main import app as command
from rota.console.accounts.io.logins import Logins
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.io.tokens import Tokens
from rota.console.accounts.sso import ProviderUser
from rota.runners.gateway.io.devices import Devices
from tests.integration.console.sites import PASSWORD, eventually, serving


async def log_of(client, **query):
    return (await client.get("/api/audit", params=query)).json()["entries"][::-1]


async def seen_on(client, path):
    return re.search(r'name="seen" value="(\w+)"', (await client.get(path)).text)[1]


async def test_a_tenants_admin_cannot_tell_which_names_other_tenants_have(site):
    database = await site.app._database()
    acme, globex = [await site.client(tenant=tenant) for tenant in ("acme", "globex")]

    async def answers():
        found = []
        for name in ("bob", "ann+globex"):
            found.append(await acme.post("/api/accounts", json={"name": name, "password": PASSWORD}))
            found.append(await acme.get(f"/api/accounts/{name}/tokens"))
            found.append(await acme.patch(f"/api/accounts/{name}", json={"role": "admin"}))
            found.append(await acme.post(f"/api/accounts/{name}/unlock"))
        return [(one.status_code, one.text) for one in found]

    while_free = await answers()
    await Accounts(database).add("bob", tenant="globex")
    assert (await globex.post("/api/accounts", json={"name": "ann+globex", "password": PASSWORD})).is_success
    assert await answers() == while_free
    assert "Use bob+acme." in while_free[0][1]

    assert (await acme.submit("add_account", name="bob+acme", password=PASSWORD)).status_code == 303
    assert (await (await site.anonymous()).post_form("/login", name="bob+acme", password=PASSWORD)).status_code == 303

    # The provider's address matches a name with a suffix, although another tenant has the plain name.
    await Accounts(database).add("eve@example.com", tenant="globex")
    assert (await acme.post("/api/accounts", json={"name": "eve@example.com+acme", "sso": True})).is_success
    user = ProviderUser("https://id.example.com", "7", "eve@example.com", verified=True)
    await Logins(database, site.app.settings, address=None).with_provider(user)
    assert (await acme.get("/api/accounts/eve@example.com+acme")).json()["sso_subject"] == "7"

    assert (await acme.post("/api/accounts", json={"name": "ceo@example.com+acme", "sso": True})).is_success
    await Accounts(database).add("ceo@example.com", sso=True)
    user = ProviderUser("https://id.example.com", "8", "ceo@example.com", verified=True)
    await Logins(database, site.app.settings, address=None).with_provider(user)
    assert (await Accounts(database).get("ceo@example.com")).sso_subject == "8"

    token, _ = await Tokens(database).create("bob", "for globex")
    await Accounts(database).change("bob", tenant="acme")
    assert (await acme.delete(f"/api/tokens/{token.id}")).status_code == 404


async def test_a_tenant_that_only_looks_empty_is_refused_everywhere(site, migrated_dsn):
    admin = await site.client()
    forms = {
        "add_account": {"name": "bob", "password": PASSWORD},
        "create_token": {"name": "script"},
        "add_webhook_target": {"url": "https://hooks.example.com"},
        "emit_webhook_event": {"type": "ping"},
        "create_pairing_code": {},
        "enqueue_job": {"kind": "ping"},
    }
    for operation, fields in forms.items():
        for blank in ("  ", "\u00a0\u200b"):
            refused = await admin.submit(operation, tenant=blank, **fields)
            assert (refused.status_code, "only spaces" in refused.text) == (400, True), operation
    assert (await admin.submit("add_account", tenant="", **forms["add_account"])).status_code == 303

    for words in (
        "accounts add ann --no-password --tenant",
        "webhooks add https://hooks.example.com --tenant",
        "jobs add ping --tenant",
        "schedules pause nightly --tenant",
        "runner code --org",
    ):
        done = await asyncio.to_thread(CliRunner().invoke, command, [*words.split(), "\u2060 ", "--dsn", migrated_dsn])
        assert re.search("Invalid (tenant|organisation|value for '--tenant')", f"{done.output}{done.exception}"), words


async def test_an_accounts_page_does_not_restore_a_removed_right(site):
    admin, accounts = await site.client(), Accounts(await site.app._database())
    await accounts.add("bob", payloads=True)
    seen = await seen_on(admin, "/accounts/bob")
    await accounts.change("bob", payloads=False)
    form = {"name": "bob", "role": "operator", "payloads": "true"}
    assert (await admin.submit("change_account", seen=seen, **form)).status_code == 409
    assert (await admin.submit("set_password", seen=seen, name="bob", password=PASSWORD)).status_code == 409
    stored = await accounts.get("bob")
    assert (stored.role, stored.payloads, stored.has_password) == ("viewer", False, False)

    seen = await seen_on(admin, "/accounts/bob")
    await accounts.set_password("bob", PASSWORD)
    await (await site.anonymous()).post_form("/login", name="bob", password=PASSWORD)
    assert (await admin.submit("change_account", seen=seen, **form)).status_code == 303


async def test_a_devices_page_does_not_undo_a_rename(site):
    admin, database = await site.client(), await site.app._database()
    await database.fetch(
        "INSERT INTO rota.runner_devices (device_id, org_id, name, public_key, created_at) "
        "VALUES ('d1', 'acme', 'mac', sha256(''), now())"
    )
    seen = await seen_on(admin, "/runners/devices/d1")
    assert (await admin.submit("rename_device", id="d1", name="first", seen=seen)).status_code == 303
    assert (await admin.submit("rename_device", id="d1", name="second", seen=seen)).status_code == 409
    assert [device.name for device in await Devices(database).devices()] == ["first"]


async def test_a_lockout_records_a_bounded_number_of_its_refusals(site):
    database, visitor = await site.app._database(), await site.anonymous()
    await Accounts(database).add("bob", password=PASSWORD, tenant="acme")

    async def refusals_after(attempts):
        for _ in range(attempts):
            await visitor.post_form("/login", name="bob", password="a wrong guess")
        entries = await log_of(await site.client(tenant="acme"), search="refused")
        return [one["details"]["refusals"] for one in entries if one["actor"] == "bob"]

    assert await refusals_after(5 + 12) == [*range(1, 11)]
    await database.fetch("UPDATE rota.auth_failures SET expires_at = now()")
    assert await refusals_after(5 + 1) == [*range(1, 11), 1]


async def test_a_tenants_log_has_the_deployments_changes_without_its_names(site, migrated_dsn):
    root, acme, globex = [await site.client(tenant=tenant) for tenant in (None, "acme", "globex")]
    await root.post("/api/accounts", json={"name": "bob", "password": PASSWORD, "tenant": "acme"})
    await root.post("/api/accounts/bob/password", json={"password": PASSWORD})
    await acme.patch("/api/accounts/bob", json={"role": "operator"})
    for words in ("set bob --payloads", "unlock bob", "link bob", "token create bob", "token revoke 1"):
        done = await asyncio.to_thread(CliRunner().invoke, command, ["accounts", *words.split(), "--dsn", migrated_dsn])
        assert done.exit_code == 0, done
    await root.patch("/api/accounts/bob", json={"tenant": "globex"})
    await root.delete("/api/accounts/bob")

    entries = await log_of(acme)
    assert [one["action"] for one in entries] == [
        "add_account", "set_password", "change_account", "change_account", "unlock_account", "create_login_link",
        "create_token", "revoke_token", "remove_account",
    ]  # fmt: skip
    assert entries.pop(2)["actor"] == "admin2"
    assert {(one["actor"], one["address"], one["details"]["name"]) for one in entries} == {
        ("(deployment)", None, "bob")
    }
    assert [one["action"] for one in await log_of(globex)] == ["add_account", "remove_account"]
    assert await log_of(acme, search="globex") == await log_of(globex, search="acme") == []
    assert len(await log_of(root)) == 10, "each action once"


async def test_the_console_stores_its_audit_retention_without_writing_an_entry(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, console_audit_days=30))
    async with serving(app) as site:
        await (await site.client()).get("/api/account")
        database = await app._database()
        query = "SELECT keep_s FROM rota.retention_periods WHERE setting = 'console_audit_days'"
        assert [row["keep_s"] for row in await eventually(lambda: database.fetch(query))] == [30 * 86_400]
        assert not await database.fetch("SELECT FROM rota.console_audit")
