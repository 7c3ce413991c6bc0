"""`rota accounts token`: create, list and revoke API tokens."""

from typing import Annotated

from rota.cli.accounts.running import Command, print_result, run, when
from rota.cli.commands import Group
from rota.cli.options import Dsn, Json, Schema, duration_option
from rota.cli.parameters import Argument, Option
from rota.console.accounts.io.tokens import VALID_DAYS_MAX, Tokens
from rota.console.accounts.records import NewToken, Token
from rota.formats.hints import ROTA
from rota.formats.units import DAY_S
from rota.io import terminal
lazy from rota.console.accounts.io.audit import ID_MAX

app = Group(help="Create, list and revoke API tokens.", short_help="Manage API tokens.")


@app.command("create", short_help="Create an API token.")
def create(  # noqa: PLR0917 - the options of a command
    account: Annotated[str, Argument(help="The account that the token acts as.", metavar="ACCOUNT")],
    name: Annotated[str, Option("--name", help="What the token is for.", metavar="TEXT")] = "API token",
    role: Annotated[str | None, Option("--role", help="A lower role than the account's.", metavar="ROLE")] = None,
    tenant: Annotated[str | None, Option("--tenant", help="Limit the token to this tenant.", metavar="T")] = None,
    payloads: Annotated[
        bool | None, Option("--payloads/--no-payloads", help="Whether it may see payloads. Default: as ACCOUNT.")
    ] = None,
    days: Annotated[
        float | None,
        duration_option(
            "--expires",
            low=1 / DAY_S,
            high=VALID_DAYS_MAX,
            unit_s=DAY_S,
            help="How long it is valid: days, or a duration such as 12h. Default: until it is revoked.",
        ),
    ] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Create an API token and print it. It cannot be shown again. Send it as: Authorization: Bearer TOKEN."""

    async def work(command: Command) -> NewToken:
        token, secret = await Tokens(command.database, by_command=True).create(
            account, name, role=role, tenant=tenant, payloads=payloads, valid_s=days and days * DAY_S
        )
        await _record(command, "create_token", token)
        return NewToken(token, secret)

    created = run(work, dsn, schema)
    print_result(created, created.secret, as_json=as_json)


@app.command("list")
def list_tokens(
    account: Annotated[str | None, Argument(help="Only this account's tokens.", metavar="ACCOUNT")] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List the API tokens."""
    tokens = run(lambda command: Tokens(command.database).list(account), dsn, schema)
    if as_json or not tokens:
        print_result(tokens, f"There is no token. Create one: {ROTA} accounts token create ACCOUNT", as_json=as_json)
        return
    rows = [
        (
            str(token.id),
            token.account,
            token.name,
            token.role,
            token.tenant or "(all)",
            "yes" if token.payloads else "no",
            when(token.used_at),
            "expired" if token.expired else when(token.expires_at),
        )
        for token in tokens
    ]
    columns = ("id", "account", "name", "role", "tenant", "payloads", "last used (UTC)", "expires")
    terminal.print_table(columns, rows, whole=("id",))


@app.command("revoke")
def revoke(
    token_id: Annotated[
        int, Argument(help="The ID that rota accounts token list shows.", metavar="ID", min=1, max=ID_MAX)
    ],
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Revoke an API token. It stops working at once."""

    async def work(command: Command) -> Token:
        token = await Tokens(command.database, by_command=True).revoke(token_id)
        await _record(command, "revoke_token", token)
        return token

    token = run(work, dsn, schema)
    print_result(token, f"Revoked the token {token.name} of {token.account}.", as_json=as_json)


async def _record(command: Command, action: str, token: Token) -> None:
    fields = ("id", "account", "name", "role", "tenant", "payloads", "expires_at")
    await command.record(action, **{field: getattr(token, field) for field in fields})
