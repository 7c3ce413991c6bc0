"""The login page, one-time links, single sign-on and logout."""

import functools
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Final

from starlette.responses import RedirectResponse, Response

from rota.console.accounts.audit import storable
from rota.console.accounts.errors import AccountError
from rota.console.accounts.io.authentication import (
    SEPARATOR,
    SESSION_COOKIE,
    SESSIONS_MAX,
    authenticate,
    bearer_token,
    session_of,
    session_secrets,
)
from rota.console.accounts.io.logins import Logins
from rota.console.accounts.io.provider import Provider, provider_of
from rota.console.accounts.io.sessions import LINK_PATH, Sessions
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.records import first_account_command
from rota.console.accounts.sso import Attempt, describe_denial
from rota.console.io.call import Visit
from rota.console.io.responses import redirect_response
from rota.console.io.section import PublicHandler, Reply, Section
from rota.console.problems import Problem
from rota.console.views import Page, Redirect, local_path

section = Section("Login", needs_own_login=True)

SHARED_COOKIE_S: Final = 30 * 86_400
"""How long the session cookie lasts at least, if it also has the secret of another installation."""
SSO_COOKIE: Final = "rota_sso"
SSO_CALLBACK_PATH: Final = "/login/sso/callback"
SSO_VALID_S: Final = 900
"""How long a user may take to log in at the provider."""
SSO_NEXT_LENGTH_MAX: Final = 2000
"""A longer path to return to would not fit in the cookie."""


def _showing_refusals(handler: Callable[[Visit], Awaitable[Reply]]) -> PublicHandler:
    """Turns a refused login into the login page with the reason."""

    @functools.wraps(handler)
    async def handle(visit: Visit) -> Reply:
        try:
            return await handler(visit)
        except AccountError as error:
            return await _login_page(visit, error=error)

    return handle


@section.public("GET", "/login")
async def login_page(visit: Visit) -> Reply:
    """Shows the login form, or sends a user who is logged in on to their page."""
    next_path = visit.request.query_params.get("next")
    if await authenticate(await visit.app._database(), visit.request):
        return Redirect(next_path)
    if bearer_token(visit.request):
        error = AccountError(
            "Your requests carry an invalid API token, which takes the place of a login. Remove it from the "
            "Authorization header that your gateway or browser adds.",
            status=HTTPStatus.UNAUTHORIZED,
        )
        return await _login_page(visit, next_path=next_path, error=error)
    return await _login_page(visit, next_path=next_path)


@section.public("POST", "/login")
async def log_in(visit: Visit) -> Reply:
    """Logs in by name and password."""
    fields = dict(await visit.form())
    name, next_path = fields.get("name", ""), fields.get("next")
    try:
        secret = await (await _logins(visit)).with_password(name, fields.get("password", ""))
    except AccountError as error:
        return await _login_page(visit, next_path=next_path, name=name, error=error)
    return await _enter(visit, secret, next_path)


@section.public("GET", LINK_PATH)
@_showing_refusals
async def log_in_by_link(visit: Visit) -> Reply:
    """Logs in by a one-time link. A link checker's HEAD request does not use it up."""
    if visit.request.method == "HEAD":
        return Response()
    secret = await (await _logins(visit)).with_link(visit.request.query_params.get("token", ""))
    return await _enter(visit, secret, "/")


@section.public("GET", "/login/sso")
@_showing_refusals
async def begin_sso(visit: Visit) -> Reply:
    """Sends the browser to the OpenID Connect provider."""
    next_path = local_path(visit.request.query_params.get("next"))
    if len(next_path) > SSO_NEXT_LENGTH_MAX:
        next_path = "/"
    url, attempt = await _provider(visit).begin(_callback_url(visit), next_path=next_path)
    response = RedirectResponse(url, 303)
    visit.set_cookie(response, SSO_COOKIE, attempt.to_cookie(), max_age_s=SSO_VALID_S)
    return response


@section.public("GET", SSO_CALLBACK_PATH)
@_showing_refusals
async def finish_sso(visit: Visit) -> Reply:
    """Logs in the user whom the provider has sent back."""
    provider, query = _provider(visit), visit.request.query_params
    if not query.get("code"):
        raise AccountError(describe_denial(query.get("error", "")))
    attempt = Attempt.resume(visit.request.cookies.get(SSO_COOKIE, ""), query.get("state", ""))
    user = await provider.finish(_callback_url(visit), attempt, query["code"])
    response = await _enter(visit, await (await _logins(visit)).with_provider(user), attempt.next)
    visit.set_cookie(response, SSO_COOKIE, "", max_age_s=0)
    return response


@section.public("POST", "/logout")
async def log_out(visit: Visit) -> Reply:
    """Ends the session, in the database as well as in the browser."""
    await visit.form()
    secret, user = await session_of(await visit.app._database(), visit.request)
    if secret and user:
        await (await _logins(visit)).log_out(user, secret)
    response = redirect_response(visit, Redirect("/login", "You are logged out."))
    _keep_sessions(visit, response, [other for other in await _end_own_sessions(visit) if other != secret])
    return response


async def _login_page(
    visit: Visit, *, next_path: str | None = None, name: str = "", error: AccountError | None = None
) -> Page:
    if not await Accounts(await visit.app._database()).exist():
        values = {"command": first_account_command(), "error": error}
        return Page("accounts/first_account.html", values, status=error.status if error else 200)
    has_sso = visit.app.settings.console_oidc_issuer is not None
    form = {"next": local_path(next_path), "name": storable(name), "error": error, "has_sso": has_sso}
    return Page("accounts/login.html", form, status=error.status if error else 200)


async def _enter(visit: Visit, secret: str, next_path: str | None) -> Response:
    """Gives the browser its new session, and ends the one that it had."""
    response = redirect_response(visit, Redirect(next_path))
    _keep_sessions(visit, response, [secret, *await _end_own_sessions(visit)])
    return response


async def _end_own_sessions(visit: Visit) -> list[str]:
    """Ends the browser's sessions with this installation, and returns the secrets of its others."""
    sessions = Sessions(await visit.app._database())
    return [secret for secret in session_secrets(visit.request) if not await sessions.close(secret)]


def _keep_sessions(visit: Visit, response: Response, secrets: list[str]) -> None:
    """Sets the session cookie. Each server enforces its own limit, which must not cut short another's session."""
    max_age_s = int(visit.app.settings.console_session_s) if secrets else 0
    if set(secrets) & set(session_secrets(visit.request)):
        max_age_s = max(max_age_s, SHARED_COOKIE_S)
    visit.set_cookie(response, SESSION_COOKIE, SEPARATOR.join(secrets[:SESSIONS_MAX]), max_age_s=max_age_s)


async def _logins(visit: Visit) -> Logins:
    return Logins(await visit.app._database(), visit.app.settings, address=visit.address)


def _provider(visit: Visit) -> Provider:
    if (provider := provider_of(visit.app.settings)) is None:
        raise Problem(404, "This console has no single sign-on.")
    return provider


def _callback_url(visit: Visit) -> str:
    url = visit.request.url
    return visit.app.settings.console_oidc_redirect_url or f"{url.scheme}://{url.netloc}{visit.url(SSO_CALLBACK_PATH)}"
