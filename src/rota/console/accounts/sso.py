"""The rules of single sign-on: which provider may be used, and which account a provider's user may claim."""

import base64
import contextlib
import hmac
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import quote, urlsplit

import msgspec

from rota.console.accounts.audit import storable
from rota.console.accounts.credentials import checked_label, digest, lookup_name
from rota.console.accounts.errors import AccountError
from rota.errors import SettingsError
from rota.formats.hosts import is_loopback_host
from rota.settings import Settings

DISCOVERY_PATH: Final = "/.well-known/openid-configuration"


@dataclass(frozen=True, slots=True)
class ProviderUser:
    """A person whom the OpenID Connect provider has authenticated.

    Attributes:
        issuer: The provider.
        subject: Its ID for the person.
        email: Their e-mail address.
        verified: Whether the provider has verified that address, or None if it does not say.
        info_error: Why the provider's user info, which may have the address, could not be read.
    """

    issuer: str
    subject: str
    email: str | None
    verified: bool | None
    info_error: str | None = None

    @classmethod
    def from_claims(cls, issuer: str, claims: Mapping[str, Any], *, trust_email: bool = False) -> ProviderUser:
        """Reads the claims of a validated ID token, or raises `AccountError` if its subject cannot be stored.

        With `trust_email`, an address is verified unless the provider says otherwise.
        """
        email, subject = claims.get("email"), str(claims["sub"])
        checked_label(subject, field="subject")
        flag = claims.get("email_verified")
        # Some providers send the flag as text.
        verified = (trust_email or None) if flag is None else (flag is True or flag == "true")
        return cls(issuer, subject, email if isinstance(email, str) else None, verified)

    @property
    def account_name(self) -> str | None:
        """The name of the account that this user may claim at their first login, or None.

        Only an ASCII address qualifies, because normalisation maps different Unicode addresses to one name.
        """
        if self.email and self.verified and self.email.isascii() and "@" in self.email:
            return lookup_name(self.email)
        return None

    def describe_refusal(self) -> str:
        """Tells a user without an account what an admin needs to add one."""
        if self.account_name is not None:
            return (
                f"No account with single sign-on matches {self.account_name} (subject {self.subject}). "
                "Ask an admin to add one."
            )
        if self.info_error:
            return (
                f"The provider's user info, which a first login needs, cannot be read: {self.info_error}. "
                f"Try again, or ask an admin to add an account with the subject {self.subject}."
            )
        if self.email and self.verified is None:
            return (
                f"The provider does not say whether it has verified the address {storable(self.email)}. Ask an admin "
                f"to add an account with the subject {self.subject}, or to consider console_oidc_trust_email."
            )
        address = f"has not verified the address {storable(self.email)}" if self.email else "sent no e-mail address"
        return f"The provider {address}. Ask an admin to add an account with the subject {self.subject}."


@dataclass(frozen=True, slots=True)
class Attempt:
    """What the browser keeps in a cookie while it visits the provider, so that any server can finish the login."""

    state: str
    nonce: str
    code_verifier: str
    next: str

    def to_cookie(self) -> str:
        """Returns the cookie's value."""
        return base64.urlsafe_b64encode(msgspec.json.encode(self), padded=False).decode()

    @classmethod
    def resume(cls, cookie: str, state: str) -> Attempt:
        """Returns the attempt in the cookie, or raises `AccountError` unless the provider has answered that one."""
        with contextlib.suppress(ValueError, msgspec.DecodeError):
            attempt = msgspec.json.decode(base64.urlsafe_b64decode(cookie), type=cls)
            if attempt.nonce and state and hmac.compare_digest(digest(attempt.state), digest(state)):
                return attempt
        raise AccountError("This login has expired, or was started in another browser. Log in again.")


def client_logins(client_id: str, secret: str | None, supported: object) -> list[tuple[str, str, str | None]]:
    """Returns the ways to authenticate at the token endpoint, in the order to try them: a method, an ID and a secret.

    The standard has Basic credentials percent-encoded, but some providers do not decode them. A provider may also
    list a method in `supported` that the client's registration does not allow.
    """
    if not secret:
        return [("none", client_id, None)]
    basic, post = "client_secret_basic", "client_secret_post"
    ways: list[tuple[str, str, str | None]] = [
        (basic, quote(client_id, safe=""), quote(secret, safe="")),
        (post, client_id, secret),
        *([(basic, client_id, secret)] if (client_id + secret).isascii() else []),
    ]
    listed = supported if isinstance(supported, list) else []
    if post in listed and (basic not in listed or ways[0][1:] != ways[1][1:]):
        # This method has no ambiguous encoding.
        ways.insert(0, ways[1])
    return list(dict.fromkeys(ways))


def describe_denial(error: str) -> str:
    """Explains a callback without a code. Anyone can craft its URL, so only a plain error code is repeated."""
    reason = f" ({error})" if re.fullmatch(r"[a-z_]{1,40}", error) else ""
    return f"The provider did not log you in{reason}."


def checked_issuer(settings: Settings) -> str | None:
    """Returns the provider's issuer URL, or None without single sign-on. Raises `SettingsError` for bad settings."""
    if not (settings.console_oidc_issuer or settings.console_oidc_client_id or settings.console_oidc_client_secret):
        return None
    if not (settings.console_oidc_issuer and settings.console_oidc_client_id):
        raise SettingsError("Single sign-on needs both console_oidc_issuer and console_oidc_client_id.")
    issuer = settings.console_oidc_issuer.rstrip("/").removesuffix(DISCOVERY_PATH)
    with contextlib.suppress(ValueError):
        url = urlsplit(issuer)
        if url.hostname and (url.scheme == "https" or (url.scheme == "http" and is_loopback_host(url.hostname))):
            return issuer
    raise SettingsError(f"Invalid console_oidc_issuer {issuer!r}: use an https URL, or an http URL on loopback.")
