"""Single sign-on against a real OpenID Connect provider on loopback."""

import base64
import dataclasses
import hashlib
import re
import sys
import threading
from urllib.parse import unquote_plus

import flask
import httpx
import pytest
from werkzeug.serving import make_server

import rota
from rota.console.accounts.io.provider import provider_of
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.sso import Attempt
from rota.settings import Settings
from tests.integration.console.browser import expect
from tests.integration.console.sites import PASSWORD, PREFIX, check_page, text_of

# The provider uses parts of Authlib's server that are deprecated.
pytestmark = [
    pytest.mark.ci,
    pytest.mark.filterwarnings(
        "ignore::authlib.deprecate.AuthlibDeprecationWarning", "ignore:get_jwt_config:DeprecationWarning"
    ),
]

SECRET = "client-secret+/%41:="


@dataclasses.dataclass
class Provider:
    url: str
    verifiers: list[str]
    """The PKCE verifiers that it has received. It does not check them itself."""
    replies: dict[str, flask.Response]
    """Responses that replace its own, by path."""
    client_secret: object = None
    """If set, a function that returns the secret of a token request as this provider reads it."""


@pytest.fixture
def provider():
    import oidc_provider_mock
    from oidc_provider_mock import User

    users = [
        User(sub="u1", claims={"email": "Ops@example.com", "email_verified": True}),
        User(sub="u2", claims={"email": "ops@example.com", "email_verified": False}),
        User(sub="u3", claims={"email": "stranger@example.com", "email_verified": True}),
        User(sub="unflagged", claims={"email": "ops@example.com"}),
    ]
    application = oidc_provider_mock.app(require_nonce=True, user_claims=users)
    server = make_server("127.0.0.1", 0, application, threaded=True)
    running = Provider(f"http://127.0.0.1:{server.server_port}", [], {})

    @application.before_request
    def watch():
        running.verifiers.extend(flask.request.form.getlist("code_verifier"))
        reads_secret = running.client_secret and flask.request.path == "/oauth2/token"
        if reads_secret and running.client_secret(flask.request) != SECRET:
            return {"error": "invalid_client"}, 401
        return running.replies.get(flask.request.path)

    @application.after_request
    def drop_external_styles(response):
        if response.mimetype == "text/html":
            response.data = re.sub(rb"<link[^>]*>", b"", response.data)
        return response

    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    yield running
    server.shutdown()
    thread.join()
    server.server_close()


@pytest.fixture
def trust_email():
    return False


@pytest.fixture
async def app(migrated_dsn, provider, trust_email):
    oidc = {
        "console_oidc_client_id": "rota",
        "console_oidc_client_secret": SECRET,
        "console_oidc_trust_email": trust_email,
    }
    program = rota.App(settings=Settings(dsn=migrated_dsn, console_oidc_issuer=provider.url + "/", **oidc))
    await Accounts(await program._database()).add("ops@example.com", sso=True, role="admin", tenant="acme")
    return program


async def visit_provider(client, **form):
    """Starts a login and answers the provider's form. Returns the request to the provider and the callback URL."""
    started = httpx.URL((await client.get("/login/sso", params={"next": "/account"})).headers["location"])
    return started, httpx.URL((await client.post(started, data=form)).headers["location"])


async def test_a_prepared_account_logs_in_with_pkce_and_gets_its_own_rights(site, provider):
    client = await site.anonymous()
    started, callback = await visit_provider(client, sub="u1")
    assert (await client.get(callback)).headers["location"] == PREFIX + "/account"
    assert (await client.get("/api/account")).json().items() >= {"name": "ops@example.com", "tenant": "acme"}.items()
    assert "rota_sso" not in client.cookies
    (verifier,) = provider.verifiers
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("=")
    assert (started.params["code_challenge"], started.params["code_challenge_method"]) == (challenge, "S256")


async def test_other_users_of_the_provider_are_refused_and_recorded(site):
    client = await site.anonymous()
    for form, status, message in (
        ({"sub": "u2"}, 403, "has not verified the address"),
        ({"sub": "u3"}, 403, "No account with single sign-on matches stranger@example.com"),
        ({"sub": "u4"}, 403, "with the subject u4"),
        ({"action": "deny"}, 400, "access_denied"),
    ):
        response = await client.get((await visit_provider(client, **form))[1])
        assert response.status_code == status and message in text_of(response)
    assert "rota_session" not in client.cookies
    entries = (await (await site.client()).get("/api/audit")).json()["entries"]
    assert [(one["outcome"], one["details"]["subject"]) for one in entries] == [("failed", f"u{n}") for n in (4, 3, 2)]


async def test_an_address_without_email_verified_is_refused_by_default(site):
    client = await site.anonymous()
    response = await client.get((await visit_provider(client, sub="unflagged"))[1])
    assert response.status_code == 403 and "console_oidc_trust_email" in text_of(response)


@pytest.mark.parametrize("trust_email", [True])
@pytest.mark.parametrize("user_info", [None, {"sub": "unflagged"}], ids=["full", "without-address"])
async def test_a_trusted_address_logs_in_unless_the_provider_may_deny_it(site, provider, user_info):
    client = await site.anonymous()
    for subject, provider.replies["/userinfo"], status in (
        ("u2", None, 403),
        ("unflagged", {"sub": "unflagged", "email_verified": False}, 403),
        ("unflagged", ("down", 503), 403),
        ("unflagged", user_info, 303),
        ("u1", None, 403),  # the account belongs to its first subject
    ):
        assert (await client.get((await visit_provider(client, sub=subject))[1])).status_code == status
    assert (await client.get("/api/account")).json()["name"] == "ops@example.com"


async def test_a_callback_needs_the_state_and_the_nonce_of_its_browser_and_works_once(site):
    client, other = await site.anonymous(), await site.anonymous()

    async def finish(callback, attempt):
        response = await other.get(callback, headers={"Cookie": f"rota_sso={attempt.to_cookie()}"})
        return response.status_code, text_of(response)

    async def begin():
        _, callback = await visit_provider(client, sub="u1")
        return callback, Attempt.resume(client.cookies["rota_sso"], callback.params["state"])

    (first, first_attempt), (second, second_attempt) = await begin(), await begin()
    assert (await other.get(first)).status_code == 400
    assert (await finish(first, second_attempt))[0] == 400
    status, text = await finish(first, dataclasses.replace(first_attempt, nonce="another"))
    assert status == 424 and "nonce" in text
    assert [(await finish(second, second_attempt))[0] for _ in range(2)] == [303, 424]


async def test_a_faulty_provider_gives_a_message_and_passwords_keep_working(site, provider):
    from joserfc.jwk import RSAKey

    await Accounts(await site.app._database()).add("local", password=PASSWORD)
    client = await site.anonymous()
    (key,) = (await client.get(provider.url + "/jwks")).json()["keys"]
    wrong_key = {**RSAKey.generate_key(2048).as_dict(private=False), "kid": key["kid"]}
    for path, reply, reason in (
        ("/jwks", {"keys": [wrong_key]}, "signature"),
        ("/oauth2/token", {"access_token": "a", "token_type": "Bearer"}, "no ID token"),
        ("/oauth2/token", ("down", 503), "503"),
    ):
        provider.replies = {path: reply}
        response = await client.get((await visit_provider(client, sub="u1"))[1])
        assert response.status_code == 424 and reason in text_of(response) and "client-secret" not in response.text
    provider.replies = {"/userinfo": {"sub": "u1", "email": "ops@example.com", "email_verified": True}}
    assert (await client.get((await visit_provider(client, sub="u4"))[1])).status_code == 424
    for reply in ("<html>", {"issuer": "https://other.example.com"}):
        provider.replies = {"/.well-known/openid-configuration": reply}
        assert (await client.get("/login/sso")).status_code == 424
    assert (await client.post_form("/login", name="local", password=PASSWORD)).status_code == 303


async def test_the_client_secret_arrives_however_the_provider_reads_it(site, provider):
    client = await site.anonymous()
    for provider.client_secret, status in (
        (lambda request: request.authorization and unquote_plus(request.authorization.password), 303),
        (lambda request: request.authorization and request.authorization.password, 303),
        (lambda request: not request.authorization and request.form.get("client_secret"), 303),
        (lambda request: "another", 424),
    ):
        response = await client.get((await visit_provider(client, sub="u1"))[1])
        assert response.status_code == status
    assert "invalid_client" in text_of(response)


async def test_only_a_first_login_needs_the_user_info(site, provider):
    await Accounts(await site.app._database()).add("known", sso=True, sso_subject="u4")
    provider.replies = {"/userinfo": ("down", 503)}
    client = await site.anonymous()
    refused = await client.get((await visit_provider(client, sub="u5"))[1])
    assert refused.status_code == 403 and "user info, which a first login needs" in text_of(refused)
    assert (await client.get((await visit_provider(client, sub="u4"))[1])).status_code == 303
    assert (await client.get("/api/account")).json()["name"] == "known"


@pytest.mark.soak
async def test_a_browser_logs_in_at_the_provider_and_returns_to_its_page(site):
    page = await site.page("/accounts", role=None)
    await check_page(page, "login-sso")
    await page.get_by_role("link", name="single sign-on").click()
    await page.get_by_role("button", name="u1").click()
    await expect(page).to_have_url(site.url + "/accounts")
    await page.locator("input[name=name]").fill("stranger@example.com")
    await page.get_by_label("Logs in with single sign-on").check()
    await page.get_by_role("button", name="Add account").click()
    await expect(page.get_by_role("row", name="stranger")).to_contain_text("single sign-on")


def test_without_the_extra_the_error_says_what_to_install(monkeypatch):
    monkeypatch.setitem(sys.modules, "authlib.integrations.starlette_client", None)
    with pytest.raises(rota.SettingsError, match=r"the oidc extra is not installed. Run: .*authlib"):
        provider_of(Settings(console_oidc_issuer="https://id.example.com", console_oidc_client_id="rota"))
