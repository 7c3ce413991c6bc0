"""The rules of single sign-on."""

import pytest

from rota.console.accounts.errors import AccountError
from rota.console.accounts.sso import Attempt, ProviderUser, checked_issuer, client_logins, describe_denial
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


BASIC, POST = "client_secret_basic", "client_secret_post"


@pytest.mark.parametrize(("flag", "verified"), [(None, True), (False, False), ("false", False), (1, False)])
def test_trusting_addresses_does_not_overrule_the_provider(flag, verified):
    user = ProviderUser.from_claims("issuer", {"sub": 7, "email_verified": flag}, trust_email=True)
    assert (user.subject, user.verified) == ("7", verified)


def test_a_subject_that_cannot_be_stored_is_refused():
    with pytest.raises(AccountError, match="Invalid subject"):
        ProviderUser.from_claims("issuer", {"sub": "a\x00"})


@pytest.mark.parametrize(
    ("email", "verified", "info_error", "reason"),
    [
        ("Ann@example.com", True, "HTTP 500", "No account with single sign-on matches ann@example.com"),
        ("ann@example.com", None, "HTTP 500", "cannot be read: HTTP 500"),
        ("ann@example.com", None, None, "consider console_oidc_trust_email"),
        ("ann@example.com", False, None, "has not verified the address ann@example.com"),
        (None, None, None, "sent no e-mail address"),
    ],
)
def test_a_refusal_gives_its_reason_and_the_subject(email, verified, info_error, reason):
    text = ProviderUser("issuer", "u-7", email, verified, info_error).describe_refusal()
    assert reason in text and "subject u-7" in text


@pytest.mark.parametrize(("state", "nonce"), [("", "nonce"), ("state", "")])
def test_an_attempt_without_a_state_or_a_nonce_never_resumes(state, nonce):
    with pytest.raises(AccountError, match="has expired"):
        Attempt.resume(Attempt(state, nonce, "verifier", "/").to_cookie(), state)


@pytest.mark.parametrize(
    ("secret", "supported", "ways"),
    [
        (None, [BASIC], [("none", None)]),
        ("plain", None, [(BASIC, "plain"), (POST, "plain")]),
        ("plain", [POST, BASIC], [(BASIC, "plain"), (POST, "plain")]),
        ("plain", [POST], [(POST, "plain"), (BASIC, "plain")]),
        ("plain", POST, [(BASIC, "plain"), (POST, "plain")]),
        ("a+b", [BASIC], [(BASIC, "a%2Bb"), (POST, "a+b"), (BASIC, "a+b")]),
        ("a+b", [BASIC, POST], [(POST, "a+b"), (BASIC, "a%2Bb"), (BASIC, "a+b")]),
        ("é", [BASIC], [(BASIC, "%C3%A9"), (POST, "é")]),
    ],
)
def test_basic_authentication_is_tried_first_unless_it_is_unlisted_or_ambiguous(secret, supported, ways):
    assert client_logins("rota", secret, supported) == [(method, "rota", sent) for method, sent in ways]


def test_a_denial_repeats_only_a_plain_error_code():
    assert describe_denial("access_denied") == "The provider did not log you in (access_denied)."
    for error in ("", "call this number", "x" * 41):
        assert describe_denial(error) == "The provider did not log you in."


def test_an_issuer_on_loopback_needs_no_tls():
    given = Settings(console_oidc_issuer="http://localhost:8080/", console_oidc_client_id="rota")
    assert checked_issuer(given) == "http://localhost:8080"


@pytest.mark.parametrize("name", ["console_oidc_client_id", "console_oidc_client_secret"])
def test_a_client_without_an_issuer_is_a_mistake(name):
    with pytest.raises(SettingsError, match="needs both"):
        checked_issuer(Settings(**{name: "rota"}))
