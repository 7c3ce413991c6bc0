"""The Accounts pages, on which admins manage the accounts of their tenant or of the deployment."""

from collections.abc import Callable
from typing import Annotated, Final
from urllib.parse import quote

from msgspec import Meta, Struct

from rota.console.access import Role
from rota.console.accounts.credentials import LABEL_LENGTH_MAX, NAME_LENGTH_MAX, PASSWORD_LENGTH_MIN, suffix_of
from rota.console.accounts.io.store import UNCHANGED, Accounts
from rota.console.accounts.io.tokens import Tokens
from rota.console.accounts.records import Account, Token
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import ExactName, Params, Verbatim
from rota.console.problems import Problem
from rota.console.stale_forms import Seen, check_seen, fingerprint
from rota.console.views import Page, Redirect

section = Section("Accounts", needs_own_login=True)

PAGE_SIZE: Final = 50
AccountName = Annotated[str, Meta(max_length=NAME_LENGTH_MAX)]
Subject = Annotated[str, Meta(min_length=1, max_length=LABEL_LENGTH_MAX)]


class AccountFilter(Params, frozen=True):
    """`search` is a part of the name, and `after` is the `next` of the previous page."""

    search: AccountName = ""
    after: AccountName = ""
    limit: Annotated[int, Meta(ge=1, le=500)] = PAGE_SIZE


class AccountList(Struct, frozen=True):
    """Accounts in the order of their names. `next` is null on the last page."""

    accounts: list[Account]
    next: str | None


class AccountRef(Params, frozen=True):
    """An account."""

    name: AccountName


class NewAccount(AccountRef, frozen=True):
    """The account needs a password or single sign-on. Without `tenant`, it gets the caller's tenant or all."""

    password: Verbatim | None = None
    role: Role = Role.VIEWER
    tenant: ExactName | None = None
    payloads: bool = False
    sso: bool = False
    sso_subject: Subject | None = None


class AccountChange(AccountRef, frozen=True):
    """A field that is left out or null stays as it is. `all_tenants` gives access to the whole deployment."""

    role: Role | None = None
    tenant: ExactName | None = None
    all_tenants: bool | None = None
    payloads: bool | None = None
    sso: bool | None = None
    sso_subject: Subject | None = None
    seen: Seen | None = None


class NewPassword(AccountRef, frozen=True):
    """An account's new password."""

    password: Verbatim
    seen: Seen | None = None


@section.operation("GET", "/accounts", role=Role.ADMIN)
async def list_accounts(call: Call, params: AccountFilter) -> AccountList:
    """List the accounts. A tenant's admin gets only that tenant's."""
    found = await _accounts(call).list(search=params.search, after=params.after, limit=params.limit + 1)
    shown = found[: params.limit]
    return AccountList(shown, shown[-1].name if len(found) > len(shown) else None)


@section.operation("GET", "/accounts/{name}", role=Role.ADMIN)
async def get_account(call: Call, params: AccountRef) -> Account:
    """Show an account."""
    return await _accounts(call).get(params.name)


@section.operation("GET", "/accounts/{name}/tokens", role=Role.ADMIN)
async def list_account_tokens(call: Call, params: AccountRef) -> list[Token]:
    """List an account's API tokens."""
    return await Tokens(call.database, by=call.user).list((await get_account(call, params)).name)


@section.operation("POST", "/accounts", role=Role.ADMIN)
async def add_account(call: Call, params: NewAccount) -> Account:
    """Add an account. You can grant only rights that you have.

    If you belong to a tenant, the name must end with the tenant's suffix, as in `alice+acme`.
    """
    if params.password is None and not params.sso and params.sso_subject is None:
        raise Problem(400, "Give the account a password, or turn on single sign-on.", field="password")
    return await _accounts(call).add(
        params.name,
        password=params.password,
        role=params.role,
        tenant=params.tenant or call.user.tenant,
        payloads=params.payloads,
        sso=params.sso,
        sso_subject=params.sso_subject,
    )


@section.form(add_account)
def _added(params: NewAccount, account: Account) -> Redirect:
    return Redirect("/accounts", f"The account {account.name} is added.")


@section.operation("PATCH", "/accounts/{name}", role=Role.ADMIN)
async def change_account(call: Call, params: AccountChange) -> Account:
    """Change an account's rights. This applies at once, also to its sessions and tokens."""
    if params.all_tenants is not None and params.all_tenants != (params.tenant is None):
        raise Problem(400, "Either give a tenant or choose all tenants.", field="tenant")
    tenant = None if params.all_tenants else params.tenant or UNCHANGED
    return await _accounts(call).change(
        params.name,
        role=params.role,
        tenant=tenant,
        payloads=params.payloads,
        sso=params.sso,
        sso_subject=params.sso_subject,
        check=_unchanged(params.seen),
    )


@section.form(change_account)
def _changed(params: AccountChange, account: Account) -> Redirect:
    return Redirect(f"/accounts/{quote(account.name)}", "The changes are saved.")


@section.operation("POST", "/accounts/{name}/password", role=Role.ADMIN)
async def set_password(call: Call, params: NewPassword) -> Account:
    """Set an account's password, unlock it and end its sessions."""
    return await _accounts(call).set_password(params.name, params.password, check=_unchanged(params.seen))


@section.form(set_password)
def _password_set(params: NewPassword, account: Account) -> Redirect:
    return Redirect(message=f"The password of {account.name} is set, and its sessions have ended.")


@section.operation("POST", "/accounts/{name}/unlock", role=Role.ADMIN)
async def unlock_account(call: Call, params: AccountRef) -> Account:
    """End an account's lockout on all servers, and reset its count of failed logins."""
    return await _accounts(call).unlock(params.name)


@section.form(unlock_account)
def _unlocked(params: AccountRef, account: Account) -> Redirect:
    return Redirect(message=f"The account {account.name} is unlocked.")


@section.operation("DELETE", "/accounts/{name}", role=Role.ADMIN)
async def remove_account(call: Call, params: AccountRef) -> Account:
    """Remove an account, with its sessions and API tokens. The last admin cannot be removed."""
    return await _accounts(call).remove(params.name)


@section.form(remove_account)
def _removed(params: AccountRef, account: Account) -> Redirect:
    return Redirect("/accounts", f"The account {account.name} is removed.")


@section.page("/accounts", role=Role.ADMIN)
async def accounts_page(call: Call, params: AccountFilter) -> Page:
    """Lists the accounts, with a form to add one."""
    suffix = call.user.tenant and suffix_of(call.user.tenant)
    values = {"found": await list_accounts(call, params), "filter": params, "suffix": suffix, **_form_values(call)}
    return Page("accounts/list.html", values)


@section.page("/accounts/{name}", role=Role.ADMIN)
async def account_page(call: Call, params: AccountRef) -> Page:
    """Shows one account, with the forms that change it."""
    account, tokens = await get_account(call, params), await list_account_tokens(call, params)
    values = {"account": account, "seen": fingerprint(_facts(account)), "tokens": tokens}
    return Page("accounts/account.html", {**values, **_form_values(call)})


def _accounts(call: Call) -> Accounts:
    return Accounts(call.database, by=call.user)


def _facts(account: Account) -> object:
    """The ID tells an account from a later one with its name."""
    return account.id, account.role, account.tenant, account.payloads, account.sso, account.sso_subject


def _unchanged(seen: str | None) -> Callable[[Account], None]:
    return lambda account: check_seen(seen, _facts(account), subject="This account")


def _form_values(call: Call) -> dict[str, object]:
    has_sso = call.app.settings.console_oidc_issuer is not None
    return {"roles": list(Role), "has_sso": has_sso, "password_length_min": PASSWORD_LENGTH_MIN}
