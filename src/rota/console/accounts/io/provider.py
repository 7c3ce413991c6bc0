"""Logs users in at an OpenID Connect provider: the authorization code flow with PKCE, state and nonce, by Authlib."""

import contextlib
import functools
import ssl
from collections.abc import AsyncIterator
from dataclasses import replace
from http import HTTPStatus
from typing import Any, Final

lazy from authlib.integrations.base_client import OAuthError

from rota.console.accounts.audit import storable
from rota.console.accounts.errors import AccountError
from rota.console.accounts.sso import DISCOVERY_PATH, Attempt, ProviderUser, checked_issuer, client_logins
from rota.errors import SettingsError
from rota.io import timeouts
from rota.io.install_hint import install_command
from rota.io.logs.log import get_logger
from rota.io.net.roots import missing_roots_hint
from rota.settings import Settings

TIMEOUT_S: Final = 15.0
"""The timeout for all requests to the provider in one step of a login, while the user waits."""
USER_INFO_TIMEOUT_S: Final = 5.0
PACKAGES: Final = ("authlib>=1.8,<2", "httpx2>=2,<3")

log = get_logger("rota.console")


class Provider:
    """The OpenID Connect provider of the settings. Get it from `provider_of`."""

    def __init__(self, issuer: str, settings: Settings) -> None:
        try:
            from authlib.integrations.starlette_client import OAuth  # noqa: PLC0415 - an optional package
        except ImportError:
            commands = " && ".join(map(install_command, PACKAGES))
            raise SettingsError(
                f"console_oidc_issuer is set, but the oidc extra is not installed. Run: {commands}"
            ) from None
        self._registry = OAuth
        self._issuer = issuer
        self._settings = settings

    async def begin(self, redirect_url: str, *, next_path: str) -> tuple[str, Attempt]:
        """Returns the provider's URL to send the browser to, and what `finish` needs."""
        async with self._client() as client:
            started = await client.create_authorization_url(redirect_url)
        return started["url"], Attempt(started["state"], started["nonce"], started["code_verifier"], next_path)

    async def finish(self, redirect_url: str, attempt: Attempt, code: str) -> ProviderUser:
        """Exchanges the provider's code for an ID token, validates that, and returns its user."""
        async with self._client() as client:
            token = await self._exchange(client, redirect_url, attempt, code)
            if "id_token" not in token:
                raise ValueError("it sent no ID token")
            expected = {"iss": client.server_metadata["issuer"], "aud": client.client_id}
            options = {claim: {"essential": True, "values": [value]} for claim, value in expected.items()}
            claims = await client.parse_id_token(token, nonce=attempt.nonce, claims_options=options)
            if claims.get("email_verified") is None and "userinfo_endpoint" in client.server_metadata:
                # Some providers keep the ID token small.
                try:
                    async with timeouts.timeout(USER_INFO_TIMEOUT_S):
                        info = await client.userinfo(token=token)
                except Exception as error:
                    # The ID token is enough for a user whose subject is known. Its address is not trusted, because the
                    # user info might have marked it as unverified.
                    log.warning("user info cannot be read", issuer=self._issuer, error=_reason(error))
                    return replace(ProviderUser.from_claims(self._issuer, claims), info_error=_reason(error))
                if info.get("sub") != claims["sub"]:
                    raise ValueError("its user info is about another subject than its ID token")
                # A flag applies only to the address beside it.
                if info.get("email") or info.get("email_verified") is not None:
                    claims = info
        return ProviderUser.from_claims(self._issuer, claims, trust_email=self._settings.console_oidc_trust_email)

    async def _exchange(self, client: Any, redirect_url: str, attempt: Attempt, code: str) -> Any:
        """Returns the tokens for a code. A provider that refuses the client leaves the code valid for another way."""
        own, refusals = (client.client_id, client.client_secret), list[Exception]()
        ways = client_logins(*own, client.server_metadata.get("token_endpoint_auth_methods_supported"))
        try:
            for method, client_id, secret in ways:
                client.client_id, client.client_secret = client_id, secret
                client.client_kwargs["token_endpoint_auth_method"] = method
                try:
                    return await client.fetch_access_token(redirect_url, code=code, code_verifier=attempt.code_verifier)
                except (OAuthError, ValueError) as error:
                    refusals.append(error)
                    if getattr(error, "error", None) == "invalid_grant":
                        break
            raise refusals[0]
        finally:
            client.client_id, client.client_secret = own

    @contextlib.asynccontextmanager
    async def _client(self) -> AsyncIterator[Any]:
        """Lends a client with the provider's current metadata. Logins are rare, so its keys are not cached."""
        client = self._registry().register(
            "provider",
            client_id=self._settings.console_oidc_client_id,
            client_secret=self._settings.console_oidc_client_secret,
            server_metadata_url=self._issuer + DISCOVERY_PATH,
            client_kwargs={
                "scope": "openid email",
                "code_challenge_method": "S256",
                "timeout": TIMEOUT_S,
                "verify": _tls(),
            },
        )
        try:
            async with timeouts.timeout(TIMEOUT_S):
                issuer = (await client.load_server_metadata()).get("issuer")
                if str(issuer).rstrip("/") != self._issuer:
                    raise ValueError(f"its issuer is {issuer}, which differs from console_oidc_issuer")
                yield client
        except Exception as error:
            # A provider's answer can fail in the HTTP client, in the JSON parser, in Authlib or in its JWT library.
            reason = _reason(error) + missing_roots_hint(error)
            log.warning("single sign-on failed", issuer=self._issuer, error=reason)
            raise AccountError(
                f"Single sign-on at {self._issuer} failed: {reason}. Try again, or ask an admin to check its settings.",
                status=HTTPStatus.FAILED_DEPENDENCY,
            ) from None


def _reason(error: Exception) -> str:
    return storable(str(error).partition("\n")[0]).rstrip(". :") or type(error).__name__


@functools.cache
def _tls() -> ssl.SSLContext:
    """Loads the system's certificates once. Authlib opens a new HTTP client for every request."""
    return ssl.create_default_context()


def provider_of(settings: Settings) -> Provider | None:
    """Returns the provider, or None if there is none.

    Raises:
        SettingsError: Its settings are incomplete or invalid, or the `oidc` extra is missing.
    """
    issuer = checked_issuer(settings)
    return None if issuer is None else Provider(issuer, settings)
