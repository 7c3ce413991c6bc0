"""Runs an account command on the database, records it in the audit log, and prints its result."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from datetime import datetime
from http import HTTPStatus
from typing import Annotated, Any

import msgspec

from rota.app import App
from rota.cli import messages
from rota.cli.options import read_settings
from rota.cli.parameters import Argument
from rota.console.access import Role, User
from rota.console.accounts.errors import AccountError
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.records import KNOWN_LOGINS_REFRESH_S
from rota.console.database_names import accounts_name
from rota.errors import SettingsError
from rota.io import terminal
from rota.io.actor import current_actor
from rota.io.postgres.database import Database
from rota.settings import Settings
lazy from rota.console.accounts.audit import OK
lazy from rota.console.accounts.io.audit import AuditLog

Name = Annotated[str, Argument(help="The account's name.", metavar="NAME")]


@dataclass(slots=True)
class Command:
    """What a running command works with. `recorded` is set once it has changed something."""

    database: Database
    settings: Settings
    recorded: bool = False

    @property
    def accounts(self) -> Accounts:
        """The accounts, as the command changes them."""
        return Accounts(self.database, by_command=True)

    async def record(self, action: str, /, **details: Any) -> None:
        """Adds an entry to the audit log, in the name of the operating system's user."""
        actor = User(current_actor(), Role.ADMIN, None)
        log = AuditLog(self.database, keep_days=self.settings.console_audit_days)
        await log.record(actor, action, details=details, outcome=OK, address="command line")
        self.recorded = True


def run[T](work: Callable[[Command], Awaitable[T]], dsn: str | None, schema: str | None) -> T:
    """Runs a command's coroutine. Invalid input becomes a `SettingsError`, which has the exit status 2."""

    async def main() -> T:
        settings = read_settings(dsn=dsn, schema=schema)
        name = accounts_name(settings)
        _warn_of_selection(settings)
        async with App(settings=settings if name is None else replace(settings, database=name)) as program:
            command = Command(await program._database(), settings)
            result = await work(command)
        if name is not None and command.recorded and settings.console_accounts_grace_s:
            # Consoles keep a copy of the logins for an outage. A revocation must be in it when the command returns.
            await asyncio.sleep(KNOWN_LOGINS_REFRESH_S * 1.5)
        return result

    try:
        return asyncio.run(main())
    except AccountError as error:
        if error.status == HTTPStatus.BAD_REQUEST:
            raise SettingsError(str(error)) from None
        raise


def _warn_of_selection(settings: Settings) -> None:
    """Warns if `ROTA_DATABASE`, which other commands need, leads away from the accounts of the common console."""
    with contextlib.suppress(SettingsError):  # Each database has a console of its own.
        common = accounts_name(replace(settings, database=None))
        if common is not None and settings.database not in (None, common):
            messages.warn(
                f"This uses the accounts in the selected database, {settings.database}. The console of all databases "
                f"has its accounts in {common}: for those, pass --database {common}.",
                as_json=False,
            )


def print_result(value: Any, text: str, *, as_json: bool) -> None:
    """Prints records as JSON, or else one line of text."""
    if as_json:
        terminal.print_json(msgspec.to_builtins(value))
    else:
        terminal.out.print(terminal.plain(text), soft_wrap=True)


def when(time: datetime | None) -> str:
    """Formats a time for a table."""
    return "never" if time is None else f"{time:%Y-%m-%d %H:%M}"
