"""The login, account and audit pages in Chromium."""

import re

import pytest

from rota.console.accounts.io.store import Accounts
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, PASSWORD, check_page, update_now

pytestmark = pytest.mark.ci


async def log_in(page, name, password):
    await page.get_by_label("Name").fill(name)
    await page.get_by_label("Password").fill(password)
    await page.keyboard.press("Enter")


async def press(page, button, *, confirm=False):
    await page.get_by_role("button", name=button).click()
    if confirm:
        await page.get_by_role("dialog").get_by_role("button", name=button).click()


@pytest.mark.soak
async def test_a_user_logs_in_creates_a_token_changes_the_password_and_logs_out(site):
    page = await site.page("/account", role=None)
    await expect(page.locator("main")).to_contain_text("rota accounts add NAME --role admin")
    await check_page(page, "first-account")
    await Accounts(await site.app._database()).add("ops", password=PASSWORD, role="operator", payloads=True)

    await page.goto(site.url + "/account")
    await log_in(page, MARKUP, "wrong")
    await expect(page.get_by_role("alert")).to_have_text("The name or the password is wrong.")
    await expect(page.get_by_label("Name")).to_have_value(MARKUP)
    await check_page(page, "login")
    await log_in(page, " Ops", PASSWORD)
    await expect(page).to_have_url(site.url + "/account")
    assert "rota_session" not in await page.evaluate("document.cookie")

    await page.get_by_label("Token name").fill(MARKUP)
    await press(page, "Create token")
    secret = await page.locator(".copy code").inner_text()
    await check_page(page, "new-token")
    script = await site.anonymous()
    script.headers["Authorization"] = f"Bearer {secret}"
    caller = {"name": "ops", "role": "viewer", "tenant": None, "payloads": False, "token": MARKUP}
    assert (await script.get("/api/account")).json() == caller
    await page.get_by_role("link", name="Your account").click()
    await expect(page.get_by_role("rowheader")).to_have_text(MARKUP)
    assert secret not in await page.content()
    await check_page(page, "own-account")
    await press(page, "Revoke", confirm=True)
    await expect(page.locator("main")).to_contain_text("No API tokens")
    assert (await script.get("/api/account")).status_code == 401

    await page.get_by_label("Current password").fill(PASSWORD)
    await page.get_by_label(re.compile("^New password")).fill("a better password")
    await page.get_by_label("Repeat").fill("a bitter password")
    await press(page, "Change password")
    await expect(page.get_by_role("alert")).to_have_text("The two new passwords differ.")
    await page.get_by_label("Repeat").fill("a better password")
    await press(page, "Change password")
    await expect(page.get_by_role("status")).to_contain_text("Your password is changed")

    await press(page, "Log out")
    await expect(page.get_by_role("status")).to_have_text("You are logged out.")
    await page.goto(site.url + "/account")
    await log_in(page, "ops", "a better password")
    await expect(page.get_by_role("heading", level=1)).to_have_text("Your account")


async def test_an_admin_adds_unlocks_changes_and_removes_an_account_and_the_audit_log_shows_it(site):
    page, guesser = await site.page("/accounts"), await site.anonymous()
    await page.get_by_label("Name", exact=True).fill("Équipe d'astreinte")
    await page.get_by_label("Password").fill("short")
    await page.get_by_label("Tenant").fill(MARKUP)
    await press(page, "Add account")
    await expect(page.get_by_role("alert")).to_contain_text("too short")
    await page.get_by_label("Password").fill(PASSWORD)
    await press(page, "Add account")
    await expect(page.get_by_role("status")).to_have_text("The account équipe d'astreinte is added.")

    for _ in range(5):
        await guesser.post_form("/login", name="équipe d'astreinte", password="guess")
    await page.reload()
    await expect(page.get_by_role("row", name="astreinte")).to_contain_text("locked")
    await check_page(page, "accounts")
    await page.get_by_role("link", name="astreinte").click()
    await expect(page.locator("main")).to_contain_text("Locked after too many failed logins")
    await check_page(page, "account")
    await press(page, "Unlock")
    await expect(page.get_by_role("status")).to_contain_text("is unlocked")

    await page.get_by_label("Role").select_option("operator")
    await page.get_by_label("All tenants").check()
    await press(page, "Save")
    await expect(page.get_by_role("alert")).to_have_text("Either give a tenant or choose all tenants.")
    await page.get_by_label("Tenant", exact=True).fill("")
    await press(page, "Save")
    await expect(page.get_by_role("status")).to_have_text("The changes are saved.")
    await page.get_by_label("New password").fill("a better password")
    await press(page, "Set password")
    await expect(page.get_by_role("status")).to_contain_text("is set")
    await guesser.post_form("/login", name="équipe d'astreinte", password="a better password")
    assert (await guesser.get("/api/account")).json().items() >= {"role": "operator", "tenant": None}.items()
    await press(page, "Remove", confirm=True)
    await expect(page.get_by_role("status")).to_contain_text("is removed")
    assert (await guesser.get("/api/account")).status_code == 401

    await page.get_by_role("link", name="Audit log").click()
    await expect(page.locator("tbody tr").first).to_contain_text("remove_account")
    await check_page(page, "audit")
    await guesser.post_form("/login", name="nobody", password="guess")
    await update_now(page)
    await expect(page.locator("tbody tr").first).to_contain_text("(unknown)")
    await page.get_by_label("Search").fill("LOCKED")
    await page.keyboard.press("Enter")
    await expect(page.locator("tbody tr")).to_have_count(1)


async def test_a_tenants_admin_adds_an_account_and_keeps_the_input_of_a_stale_form(site):
    page, root = await site.page("/accounts", tenant="acme"), await site.client()
    await page.get_by_role("textbox", name="Name").fill("bob")
    await page.get_by_label("Password").fill(PASSWORD)
    await page.get_by_label("May see payloads").check()
    await press(page, "Add account")
    await expect(page.get_by_role("alert")).to_contain_text("Use bob+acme.")
    await check_page(page, "accounts-tenant")
    await page.get_by_role("textbox", name="Name").fill("bob+acme")
    await press(page, "Add account")
    await page.get_by_role("link", name="bob+acme").click()

    await page.get_by_label("Role").select_option("operator")
    await root.patch("/api/accounts/bob+acme", json={"payloads": False})
    await press(page, "Save")
    await expect(page.get_by_role("alert")).to_contain_text("has changed")
    await expect(page.get_by_label("Role")).to_have_value("operator")
    await check_page(page, "account-stale")
    assert (await root.get("/api/accounts/bob+acme")).json()["payloads"] is False

    await page.get_by_role("link", name="Audit log").last.click()
    await expect(page.get_by_role("row", name="change_account").filter(has_text="(deployment)")).to_be_visible()
    await check_page(page, "audit-tenant")
