"""The rules of single sign-on."""

import pytest

from rota.console.accounts.errors import AccountError
from rota.console.accounts.sso import Attempt, ProviderUser, checked_issuer
from rota.errors import SettingsError
from rota.settings import Settings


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
