"""Records a command's change to jobs or limits in the console's audit log."""

import contextlib
from dataclasses import replace
from typing import Any

from rota.app import App
from rota.cli.accounts.running import Command
from rota.cli.messages import warn
from rota.console.database_names import accounts_name
from rota.errors import DatabaseError, SettingsError


async def record(program: App, action: str, details: dict[str, Any], *, as_json: bool) -> None:
    """Adds an entry where the console would. The change has been made, so a failure is only a warning."""
    settings = program.settings
    database = await program._database()
    name = database.target.name
    if name is not None:
        details = {"database": name, **details}
        # If the database that has the audit log is unknown or unavailable, the one that was changed stores the entry.
        with contextlib.suppress(SettingsError, DatabaseError):
            main = accounts_name(replace(settings, database=None))
            if main not in (None, name):
                async with App(settings=replace(settings, database=main)) as other:
                    await Command(await other._database(), settings).record(action, **details)
                return
    try:
        await Command(database, settings).record(action, **details)
    except DatabaseError as error:
        warn(f"The change was made, but is not in the audit log: {error}", as_json=as_json)
