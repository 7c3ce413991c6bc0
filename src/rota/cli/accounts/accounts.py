"""`rota accounts`: add, list, change, remove and unlock the console's accounts, and create login links."""

import contextlib
from typing import Annotated, Final
from urllib.parse import urlsplit

from rota.cli.accounts import audit, tokens
from rota.cli.accounts.passwords import read_password
from rota.cli.accounts.running import Command, Name, print_result, run, when
from rota.cli.commands import Group
from rota.cli.options import Dsn, Json, Schema, duration_option, filter_option
from rota.cli.parameters import Option
from rota.console.accounts.credentials import checked_label, checked_name
from rota.console.accounts.io.sessions import LINK_VALID_S, Sessions
from rota.console.accounts.io.store import UNCHANGED
from rota.console.accounts.records import Account, first_account_command
from rota.console.accounts.rights import parse_role
from rota.errors import SettingsError
from rota.formats.units import DAY_S
from rota.io import terminal
from rota.settings import Settings
lazy from rota.console.accounts.audit import entries_about

LINK_VALID_S_MAX: Final = 7 * DAY_S

app = Group(help="Manage the console's accounts and API tokens.")

_ROLE_HELP: Final = "viewer, operator or admin."
_PAYLOADS_HELP: Final = "Whether the account may see payloads, results and logs."
_SSO_HELP: Final = "Log in by single sign-on. NAME is the verified e-mail address, unless --subject is given."
Tenant = Annotated[str | None, Option("--tenant", help="Limit the account to this tenant.", metavar="T")]
Subject = Annotated[
    str | None, Option("--subject", help="The user's ID at the provider. It implies --sso.", metavar="SUB")
]


@app.command("add", short_help="Add an account.")
def add(  # noqa: PLR0917 - the options of a command
    name: Name,
    role: Annotated[str, Option("--role", help=_ROLE_HELP, metavar="ROLE")] = "viewer",
    tenant: Tenant = None,
    payloads: Annotated[bool, Option("--payloads/--no-payloads", help=_PAYLOADS_HELP)] = False,
    sso: Annotated[bool, Option("--sso", help=_SSO_HELP)] = False,
    subject: Subject = None,
    no_password: Annotated[
        bool, Option("--no-password", help="Set no password. The account uses API tokens or a login link.")
    ] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Add an account. The password is prompted for, or read from standard input."""

    async def work(command: Command) -> Account:
        accounts, password = command.accounts, None
        if not (no_password or sso or subject is not None):
            # Refuse bad input before the user has typed a password twice.
            parse_role(role)
            await accounts.check_free(name)
            password = read_password(checked_name(name))
        account = await accounts.add(
            name, password=password, role=role, tenant=tenant, payloads=payloads, sso=sso, sso_subject=subject
        )
        await _record(command, "add_account", account)
        return account

    account = run(work, dsn, schema)
    print_result(account, f"Added {_describe(account)}.", as_json=as_json)


@app.command("list", short_help="List the accounts.")
def list_accounts(
    tenant: Annotated[str | None, filter_option("--tenant", help="Only this tenant's accounts.", metavar="T")] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List the accounts, and show which are locked."""

    async def work(command: Command) -> list[Account]:
        wanted = None if tenant is None else checked_label(tenant, field="tenant")
        return [account for account in await command.accounts.list() if wanted in (None, account.tenant)]

    accounts = run(work, dsn, schema)
    if as_json or not accounts:
        empty = f"There is no account. Add one: {first_account_command()}"
        print_result(accounts, empty if tenant is None else "That tenant has no account.", as_json=as_json)
        return
    rows = [
        (
            account.name,
            account.role,
            account.tenant or "(all)",
            "yes" if account.payloads else "no",
            account.login_methods,
            when(account.last_login_at),
            when(account.locked_until) if account.locked_until else "",
        )
        for account in accounts
    ]
    columns = ("name", "role", "tenant", "payloads", "login", "last login (UTC)", "locked until")
    terminal.print_table(columns, rows, whole=("name",))


@app.command("set", short_help="Change an account.")
def set_rights(  # noqa: PLR0917 - the options of a command
    name: Name,
    role: Annotated[str | None, Option("--role", help=_ROLE_HELP, metavar="ROLE")] = None,
    tenant: Tenant = None,
    all_tenants: Annotated[bool, Option("--all-tenants", help="Give access to the whole deployment.")] = False,
    payloads: Annotated[bool | None, Option("--payloads/--no-payloads", help=_PAYLOADS_HELP)] = None,
    sso: Annotated[bool | None, Option("--sso/--no-sso", help=_SSO_HELP)] = None,
    subject: Subject = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Change an account's rights. The change applies at once, also to its sessions and tokens."""
    if tenant is not None and all_tenants:
        raise SettingsError("Give either --tenant or --all-tenants.")
    if not all_tenants and all(value is None for value in (role, tenant, payloads, sso, subject)):
        raise SettingsError("Give what to change: --role, --tenant, --all-tenants, --payloads, --sso or --subject.")

    async def work(command: Command) -> Account:
        scope = UNCHANGED if tenant is None and not all_tenants else tenant
        account = await command.accounts.change(
            name, role=role, tenant=scope, payloads=payloads, sso=sso, sso_subject=subject
        )
        await _record(command, "change_account", account)
        return account

    account = run(work, dsn, schema)
    print_result(account, f"Changed {_describe(account)}.", as_json=as_json)


@app.command("password", short_help="Set an account's password.")
def set_password(name: Name, as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """Set an account's password, unlock it and end its sessions.

    The password is prompted for, or read from standard input.
    """

    async def work(command: Command) -> Account:
        accounts = command.accounts
        account = await accounts.set_password(name, read_password((await accounts.get(name)).name))
        await command.record("set_password", name=account.name)
        return account

    account = run(work, dsn, schema)
    print_result(account, f"Set the password of {account.name}, and ended its sessions.", as_json=as_json)


@app.command("remove", short_help="Remove an account.")
def remove(name: Name, as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """Remove an account, with its sessions and API tokens."""

    async def work(command: Command) -> Account:
        account = await command.accounts.remove(name)
        await command.record("remove_account", name=account.name)
        return account

    account = run(work, dsn, schema)
    print_result(account, f"Removed {account.name}, with its sessions and tokens.", as_json=as_json)


@app.command("unlock", short_help="End a lockout.")
def unlock(name: Name, as_json: Json = False, dsn: Dsn = None, schema: Schema = None) -> None:
    """End an account's lockout on all servers, and reset its count of failed logins."""

    async def work(command: Command) -> Account:
        account = await command.accounts.unlock(name)
        await command.record("unlock_account", name=account.name)
        return account

    account = run(work, dsn, schema)
    print_result(account, f"Unlocked {account.name}.", as_json=as_json)


@app.command("link", short_help="Print a one-time login link.")
def link(  # noqa: PLR0917 - the options of a command
    name: Name,
    url: Annotated[
        str | None,
        Option("--url", help="The console's address. Default: that of rota console here.", metavar="URL"),
    ] = None,
    valid_s: Annotated[
        float, duration_option("--expires", low=1, high=LINK_VALID_S_MAX, help="How long the link is valid: 15m, 2d.")
    ] = LINK_VALID_S,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Print a link that logs in to an account once, without a password."""

    async def work(command: Command) -> dict[str, str | float]:
        base_url = _local_url(command.settings) if url is None else _checked_url(url)
        account = await command.accounts.get(name)
        created = await Sessions(command.database).link(name, base_url, valid_s=valid_s)
        await command.accounts.record_for_tenants(entries_about(account, "create_login_link"))
        await command.record("create_login_link", name=account.name)
        return {"name": account.name, "url": created, "valid_s": valid_s}

    result = run(work, dsn, schema)
    print_result(result, str(result["url"]), as_json=as_json)


app.command("audit", short_help="Show the audit log.")(audit.audit)
app.add_command(tokens.app, "token")


async def _record(command: Command, action: str, account: Account) -> None:
    fields = ("name", "role", "tenant", "payloads", "sso", "sso_subject")
    await command.record(action, **{field: getattr(account, field) for field in fields})


def _describe(account: Account) -> str:
    scope = "all tenants" if account.tenant is None else f"the tenant {account.tenant}"
    return f"{account.name}: {account.role} for {scope}, {'may' if account.payloads else 'may not'} see payloads"


def _local_url(settings: Settings) -> str:
    host = settings.console_host.strip("[]")
    if host in ("0.0.0.0", "::"):  # noqa: S104 - no bind
        host = "localhost"
    elif ":" in host:
        host = f"[{host}]"
    scheme = "https" if settings.console_cert else "http"
    return f"{scheme}://{host}:{settings.console_port}/{settings.console_prefix.strip('/')}"


def _checked_url(url: str) -> str:
    with contextlib.suppress(ValueError):
        parts = urlsplit(url.strip())
        if parts.scheme in ("http", "https") and parts.hostname and not (parts.query or parts.fragment):
            return parts.geturl()
    raise SettingsError(f"Invalid --url {url!r}: use the console's address, such as https://example.com/rota.")
