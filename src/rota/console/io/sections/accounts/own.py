"""A user's own account: the password and the API tokens."""

from typing import Annotated

from msgspec import Meta, Struct

from rota.console.access import Role, User
from rota.console.accounts.credentials import PASSWORD_LENGTH_MIN, normal_password
from rota.console.accounts.io.audit import ID_MAX
from rota.console.accounts.io.authentication import session_of
from rota.console.accounts.io.logins import Logins
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.io.tokens import VALID_DAYS_MAX, Tokens
from rota.console.accounts.records import Account, Identity, NewToken, Token
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import ExactName, Name, Params, Verbatim
from rota.console.problems import Problem
from rota.console.views import Page, Redirect
from rota.formats.units import DAY_S

section = Section("Your account", needs_own_login=True)


class Caller(Struct, frozen=True):
    """The caller's current rights. `token` is the name of the API token in use, if any."""

    name: str
    role: Role
    tenant: str | None
    payloads: bool
    token: str | None


class OwnPassword(Params, frozen=True):
    """`current_password` is required if the account has one. `repeated_password` is checked if it is given."""

    password: Verbatim
    current_password: Verbatim = ""
    repeated_password: Verbatim | None = None


class TokenRequest(Params, frozen=True):
    """A right that is left out is the caller's. Without `expires_in_days`, the token is valid until it is revoked."""

    name: Name
    role: Role | None = None
    tenant: ExactName | None = None
    payloads: bool | None = None
    expires_in_days: Annotated[int, Meta(ge=1, le=VALID_DAYS_MAX)] | None = None


class TokenRef(Params, frozen=True):
    """An API token."""

    id: Annotated[int, Meta(ge=1, le=ID_MAX)]


@section.operation("GET", "/account", role=Role.VIEWER)
async def get_own_account(call: Call, params: Params) -> Caller:
    """Show who you are and which rights you have."""
    user = call.user
    token = user.token if isinstance(user, Identity) else None
    return Caller(user.name, Role(user.role), user.tenant, user.payloads, token)


@section.operation("POST", "/account/password", role=Role.VIEWER)
async def change_own_password(call: Call, params: OwnPassword) -> Account:
    """Change your password, and end your other sessions.

    This needs a browser session. A wrong current password counts as a failed login.
    """
    user, (session, _) = _identity(call), await session_of(call.database, call.request)
    if user.token is not None or session is None:
        raise Problem(403, "An API token cannot change its account's password. Log in to the console.")
    repeated = params.repeated_password
    if repeated is not None and normal_password(repeated) != normal_password(params.password):
        raise Problem(400, "The two new passwords differ.", field="repeated_password")
    logins = Logins(call.database, call.app.settings, address=call.address)
    return await logins.change_password(
        user.name, current=params.current_password, new=params.password, session=session
    )


@section.form(change_own_password)
def _password_changed(params: OwnPassword, account: Account) -> Redirect:
    return Redirect("/account", "Your password is changed, and your other sessions have ended.")


@section.operation("GET", "/tokens", role=Role.VIEWER)
async def list_tokens(call: Call, params: Params) -> list[Token]:
    """List your API tokens, newest first."""
    return await Tokens(call.database, by=call.user).list(_identity(call).name)


@section.operation("POST", "/tokens", role=Role.VIEWER)
async def create_token(call: Call, params: TokenRequest) -> NewToken:
    """Create an API token for your account. Its secret is returned only this once.

    A token can create another only if it has the admin role. Otherwise it could outlast its own expiry.
    """
    user, days = _identity(call), params.expires_in_days
    _require_session_or_admin(user)
    token, secret = await Tokens(call.database, by=user).create(
        user.name,
        params.name,
        role=params.role,
        tenant=params.tenant,
        payloads=params.payloads,
        valid_s=days and days * DAY_S,
    )
    call.audit["id"] = token.id
    return NewToken(token, secret)


@section.form(create_token)
def _token_created(params: TokenRequest, created: NewToken) -> Page:
    return Page("accounts/new_token.html", {"token": created.token, "secret": created.secret})


@section.operation("DELETE", "/tokens/{id}", role=Role.VIEWER)
async def revoke_token(call: Call, params: TokenRef) -> Token:
    """Revoke one of your API tokens or, as an admin, one of an account that you manage.

    A token can do this only if it has the admin role.
    """
    _require_session_or_admin(call.user)
    token = await Tokens(call.database, by=call.user).revoke(params.id)
    call.audit.update(account=token.account, name=token.name)
    return token


@section.form(revoke_token)
def _token_revoked(params: TokenRef, token: Token) -> Redirect:
    return Redirect(message=f"The token {token.name} is revoked.")


@section.page("/account")
async def own_account_page(call: Call, params: Params) -> Page:
    """Shows the user's rights, password form and tokens."""
    if not isinstance(call.user, Identity):
        return Page("accounts/own.html", {"account": None})
    values = {
        "account": await Accounts(call.database).get(call.user.name),
        "tokens": await list_tokens(call, params),
        "roles": [role for role in Role if call.user.has_role(role)],
        "password_length_min": PASSWORD_LENGTH_MIN,
    }
    return Page("accounts/own.html", values)


def _require_session_or_admin(user: User) -> None:
    if isinstance(user, Identity) and user.token is not None and not user.has_role(Role.ADMIN):
        raise Problem(403, "Only a token with the admin role can create or revoke tokens. Log in to the console.")


def _identity(call: Call) -> Identity:
    """A user whom the host application authenticated has no account, even if one has the same name."""
    if not isinstance(call.user, Identity):
        raise Problem(403, "You did not log in with an account of the console, so you have no password or tokens.")
    return call.user
