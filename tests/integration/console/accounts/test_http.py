"""Logins, cookies, and the rights of the account operations, over HTTP."""

import httpx
import pytest

from rota.console import Console, User
from rota.console.accounts.io.sessions import Sessions
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.io.tokens import Tokens
from tests.integration.console.sites import PASSWORD, PREFIX, Client, serving, text_of


@pytest.fixture
async def accounts(site):
    store = Accounts(await site.app._database())
    await store.add("ops", password=PASSWORD)
    return store


async def with_token(site, account, **rights):
    client = await site.anonymous()
    _, secret = await Tokens(await site.app._database()).create(account, "script", **rights)
    client.headers["Authorization"] = f"Bearer {secret}"
    return client


def refusal(response):
    return response.status_code, response.json()["field"]


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_the_session_cookie_is_limited_to_the_console_and_secure_over_https(site, accounts, scheme):
    transport = httpx.ASGITransport(Console(site.app), root_path="/rota")
    async with Client(transport=transport, base_url=f"{scheme}://console.example.com/rota") as client:
        response = await client.post_form("/login", name="ops", password=PASSWORD)
    attributes = set(response.headers["set-cookie"].split("; ")[1:])
    secure = {"Secure"} if scheme == "https" else set()
    assert attributes == {"HttpOnly", "SameSite=lax", "Path=/rota", "Max-Age=604800", *secure}


async def test_the_redirect_after_a_login_stays_inside_the_console(site, accounts):
    client = await site.anonymous()
    outside = ["https://example.com", "//example.com", "/\\example.com", "/../x", "/%2e%2e/x", "/a\r\nb: c", "x", ""]
    for wanted, location in [("/jobs?kind=a%20b", "/jobs?kind=a%20b"), *((path, "/") for path in outside)]:
        logged_in = await client.post_form("/login", name="ops", password=PASSWORD, next=wanted)
        again = await client.get("/login", params={"next": wanted})
        assert logged_in.headers["location"] == again.headers["location"] == PREFIX + location


@pytest.mark.ci
async def test_a_failed_login_looks_the_same_whether_or_not_the_account_exists(site, accounts):
    client = await site.anonymous()

    async def answers(name):
        responses = [await client.post_form("/login", name=name, password="wrong") for _ in range(6)]
        return [(one.status_code, sorted(one.headers), text_of(one)) for one in responses]

    known = await answers("ops")
    assert [status for status, *_ in known] == [401] * 5 + [429]
    for name in ("nobody", "nul\x00", "é" * 100_000):
        assert await answers(name) == known


async def test_a_login_or_logout_from_another_website_is_refused(site, accounts):
    client = await site.anonymous()
    assert (await client.post("/login", data={"name": "ops", "password": PASSWORD})).status_code == 403
    await client.post_form("/login", name="ops", password=PASSWORD)
    assert (await client.post("/logout")).status_code == 403
    assert (await client.get("/logout")).status_code == 405
    assert (await client.get("/api/account")).status_code == 200


async def test_a_copied_cookie_ends_with_a_logout_and_with_the_next_login(site, accounts):
    client, thief = await site.anonymous(), await site.anonymous()
    for path in ("/logout", "/login"):
        await client.post_form("/login", name="ops", password=PASSWORD)
        copied = {"Cookie": f"rota_session={client.cookies['rota_session']}"}
        assert (await thief.get("/api/account", headers=copied)).status_code == 200
        await client.post_form(path, name="ops", password=PASSWORD)
        assert (await thief.get("/api/account", headers=copied)).status_code == 401


async def test_a_link_invites_a_user_who_then_sets_a_password(site, accounts):
    await accounts.add("new")
    link = await Sessions(await site.app._database()).link("new", site.url)
    client, late = await site.anonymous(), await site.anonymous()
    assert "set-cookie" not in (await late.head(link)).headers
    assert (await client.get(link)).headers["location"] == PREFIX + "/"
    assert "has been used or has expired" in text_of(await late.get(link))
    assert "Set password" in text_of(await client.get("/account"))
    assert (await client.submit("change_own_password", password=PASSWORD)).status_code == 303
    assert (await late.post_form("/login", name="new", password=PASSWORD)).status_code == 303


async def test_guessing_the_current_password_locks_the_account(site, accounts):
    client = await site.anonymous()
    await client.post_form("/login", name="ops", password=PASSWORD)
    guess = {"current_password": "guess", "password": "a new password"}
    answers = [refusal(await client.post("/api/account/password", json=guess)) for _ in range(6)]
    assert answers == [(400, "current_password")] * 5 + [(429, None)]


async def test_a_token_cannot_gain_rights_through_its_account(site, accounts):
    await accounts.add("root", role="admin", payloads=True)
    operator = await with_token(site, "root", role="operator")
    assert (await operator.post("/api/tokens", json={"name": "more"})).status_code == 403
    assert (await operator.delete("/api/tokens/1")).status_code == 403
    assert (await operator.post("/api/account/password", json={"password": PASSWORD})).status_code == 403
    assert (await operator.get("/api/accounts")).status_code == 403

    limited = await with_token(site, "root", tenant="acme", payloads=False)
    for more in ({"tenant": "globex"}, {"payloads": True}):
        assert refusal(await limited.post("/api/tokens", json={"name": "more", **more})) == (403, *more)
    child = (await limited.post("/api/tokens", json={"name": "same", "expires_in_days": 1})).json()["token"]
    assert (child["role"], child["tenant"], child["payloads"]) == ("admin", "acme", False)
    assert (await limited.post("/api/accounts/root/password", json={"password": PASSWORD})).status_code == 404
    assert [token["id"] for token in (await limited.get("/api/tokens")).json()] == [3, 2]
    assert (await limited.delete("/api/tokens/1")).status_code == 404
    assert (await limited.delete("/api/tokens/3")).status_code == 200


async def test_an_admin_of_a_tenant_sees_nothing_of_other_accounts(site, accounts):
    await accounts.add("globex-user", password=PASSWORD, tenant="globex")
    await (await with_token(site, "globex-user")).delete("/api/tokens/9")
    admin = await site.client(tenant="acme", payloads=False)
    added = await admin.post("/api/accounts", json={"name": "A User+acme", "password": PASSWORD})
    assert added.json().items() >= {"name": "a user+acme", "tenant": "acme", "role": "viewer"}.items()
    for path in ("/accounts", "/accounts/a user+acme", "/audit", "/api/accounts", "/api/audit"):
        text = (await admin.get(path)).text.lower()
        assert "a user+acme" in text and "globex" not in text
    for path in ("/accounts/globex-user", "/api/accounts/globex-user/tokens", "/api/accounts/ops"):
        assert (await admin.get(path)).status_code == 404
    assert (await admin.delete("/api/tokens/1")).status_code == 404
    assert refusal(await admin.get("/api/audit?tenant=globex")) == (403, "tenant")
    assert refusal(await admin.patch("/api/accounts/a user+acme", json={"all_tenants": True})) == (403, "tenant")
    assert refusal(await admin.patch("/api/accounts/a user+acme", json={"payloads": True})) == (403, "payloads")
    assert (await admin.delete("/api/accounts/admin1")).status_code == 409


async def test_only_admins_reach_accounts_and_the_audit_log(site, accounts):
    operator = await site.client("operator")
    for path in ("/accounts", "/accounts/ops", "/audit", "/api/accounts/ops", "/api/accounts/ops/tokens", "/api/audit"):
        assert (await operator.get(path)).status_code == 403
    for action in ("add_account", "change_account", "set_password", "unlock_account", "remove_account"):
        assert (await operator.submit(action, name="ops", password=PASSWORD)).status_code == 403


async def test_bad_input_names_its_field_and_accounts_are_paged(site, accounts):
    admin = await site.client()
    for bad, status in (
        ({"name": "a/b"}, 400),
        ({"name": " OPS "}, 409),
        ({"password": "short"}, 400),
        ({"password": None}, 400),
        ({"tenant": " "}, 400),
        ({"role": "owner"}, 400),
        ({"sso_subject": "a\nb"}, 400),
    ):
        body = {"name": "new", "password": PASSWORD, **bad}
        assert refusal(await admin.post("/api/accounts", json=body)) == (status, *bad)
    first = (await admin.get("/api/accounts?limit=1")).json()
    second = (await admin.get("/api/accounts", params={"limit": 1, "after": first["next"]})).json()
    assert [page["accounts"][0]["name"] for page in (first, second)] == ["admin1", "ops"] and second["next"] is None
    assert len((await admin.get("/api/accounts?search=OP")).json()["accounts"]) == 1


async def test_the_audit_log_names_the_token_and_holds_no_secret(site, accounts):
    await accounts.add("root", role="admin")
    script = await with_token(site, "root")
    await script.post("/api/accounts/ops/password", json={"password": "a new password"})
    secret = (await script.post("/api/tokens", json={"name": "second"})).json()["secret"]
    response = await script.get("/api/audit")
    assert secret not in response.text and "a new password" not in response.text
    entry = response.json()["entries"][1]
    del entry["id"], entry["at"]
    assert entry == {
        "actor": "root",
        "token": "script",
        "tenant": None,
        "action": "set_password",
        "outcome": "ok",
        "address": "127.0.0.1",
        "details": {"name": "ops", "password": "(hidden)"},
    }


async def test_with_the_hosts_authentication_only_the_audit_log_is_served(app):
    async with serving(app, authenticate=lambda request: User("ops", "admin", None)) as site:
        client = await site.anonymous()
        for path in ("/login", "/login/link", "/account", "/accounts", "/api/tokens", "/api/accounts"):
            assert (await client.get(path)).status_code == 404
        assert "Nothing has been recorded" in text_of(await client.get("/audit"))


async def test_a_user_of_the_host_does_not_own_the_account_of_the_same_name(app):
    async with serving(app, authenticate=lambda request: User("ops", "operator", None), accounts=True) as site:
        await Accounts(await app._database()).add("ops", role="admin")
        await with_token(site, "ops")
        client = await site.anonymous()
        assert "no password or API tokens" in text_of(await client.get("/account"))
        assert (await client.post("/api/tokens", json={"name": "mine"})).status_code == 403
        assert (await client.delete("/api/tokens/1")).status_code == 404
