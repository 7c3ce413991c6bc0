"""The pure rules for names, passwords, audit details and single sign-on."""

from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rota.console.accounts.audit import clean_details, describe_details
from rota.console.accounts.credentials import check_new_password, checked_name, lookup_name
from rota.console.accounts.errors import AccountError
from rota.console.accounts.sso import Attempt, ProviderUser, checked_issuer
from rota.errors import SettingsError
from rota.settings import Settings


@pytest.mark.parametrize(
    ("typed", "name"),
    [("Ops+EU@Example.com\r\n", "ops+eu@example.com"), ("Straße\u00a0 1", "strasse 1"), ("संचालक", "संचालक")],
)
def test_a_name_is_normalised(typed, name):
    assert checked_name(typed) == name


@pytest.mark.parametrize("typed", ["", " ", "..", "-x", "a/b", "a\x00", "a\u202eb", "\ud800", "x" * 255])
def test_a_name_that_would_not_survive_a_url_or_a_terminal_is_refused(typed):
    with pytest.raises(AccountError, match="Invalid name"):
        checked_name(typed)


@settings(derandomize=True, max_examples=300)
@given(st.text(st.characters(categories=["L", "M", "N", "Zs"]), max_size=6))
def test_a_stored_name_finds_itself(typed):
    name = lookup_name(typed)
    assert name is None or lookup_name(name) == name


@pytest.mark.parametrize(
    ("typed", "problem"),
    [
        ("  seven77  ", "too short"),
        ("x" * 1025, "too long"),
        ("two lines\nof text", "line break"),
        ("latin-1 \udce9", "invalid UTF-8"),
        ("Operations", "same as the account's name"),
    ],
)
def test_an_unusable_password_is_refused_without_quoting_it(typed, problem):
    with pytest.raises(AccountError, match=problem) as caught:
        check_new_password(typed, name="operations")
    assert typed.strip() not in str(caught.value)


def test_audit_details_lose_secrets_payloads_and_the_credentials_in_urls():
    details = {
        "new_password": "x",
        "filter": {"payload": {"card": 1}, "kind": "mail"},
        "payloads": True,
        "none": None,
        "url": "https://user:pass@hooks.example.com/T0/s3cret?key=1",
        "ids": (UUID(int=1),),
        "note": "\x1b" + "n" * 600,
    }
    assert describe_details(clean_details(details)) == (
        "new_password: (hidden), filter: (payload: (hidden), kind: mail), payloads: yes, "
        f"url: https://hooks.example.com/…, ids: {UUID(int=1)}, note: \\x1b{'n' * 499}…"
    )


@pytest.mark.parametrize(
    ("claims", "name"),
    [
        ({"email": "Ops@Example.com", "email_verified": True}, "ops@example.com"),
        ({"email": "ops@example.com", "email_verified": "true"}, "ops@example.com"),
        ({"email": "ops@example.com", "email_verified": "false"}, None),
        ({"email": "ops@example.com"}, None),
        ({"email": "op\u017f@example.com", "email_verified": True}, None),
        ({"email": "admin", "email_verified": True}, None),
        ({"email": ["ops@example.com"], "email_verified": True}, None),
    ],
)
def test_only_a_verified_address_names_an_account(claims, name):
    assert ProviderUser.from_claims("https://id.example.com", {"sub": "1", **claims}).account_name == name


def test_a_login_resumes_only_with_its_own_state():
    attempt = Attempt("state", "nonce", "verifier", "/jobs")
    assert Attempt.resume(attempt.to_cookie(), "state") == attempt
    for cookie, state in ((attempt.to_cookie(), "öther"), ("", ""), ("é", "state"), ("bnVsbA", "state")):
        with pytest.raises(AccountError):
            Attempt.resume(cookie, state)


def test_the_issuer_may_be_pasted_as_its_discovery_url_but_must_use_tls():
    def issuer(url, client_id="rota"):
        return checked_issuer(Settings(console_oidc_issuer=url, console_oidc_client_id=client_id))

    assert issuer(None, None) is None
    assert issuer("https://id.example.com/a/.well-known/openid-configuration") == "https://id.example.com/a"
    for bad in (("http://id.example.com",), ("id.example.com",), ("https://[",), ("https://id.example.com", None)):
        with pytest.raises(SettingsError, match="console_oidc_issuer"):
            issuer(*bad)
