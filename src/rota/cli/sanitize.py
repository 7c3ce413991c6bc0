"""`rota sanitize`: makes a restored copy of a production database safe for staging."""

from dataclasses import asdict, replace
from typing import Annotated
lazy import asyncio

from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.parameters import Argument, Option
from rota.formats.hints import ROTA
from rota.io import terminal
lazy from rota.app import App
lazy from rota.io.postgres.database import Database
lazy from rota.queue.io import sanitize as copies

Name = Annotated[str, Argument(help="The name of the copy in PostgreSQL, as a confirmation.", metavar="DBNAME")]
Force = Annotated[
    bool,
    Option("--force", help="Accept a database in which jobs or workers have run, as they have in production."),
]


def sanitize(name: Name, force: Force = False, dsn: Dsn = None, schema: Schema = None, as_json: Json = False) -> None:
    """Make a restored copy of a production database safe for staging. This cannot be undone.

    It deletes all jobs, webhook targets, accounts and runner credentials, and pauses the schedules and all work. It
    refuses a database that Rota is connected to, or in which jobs or workers have run since the restore.
    """
    program = App(settings=read_settings(dsn=dsn, schema=schema))

    async def run() -> copies.Sanitized:
        database = Database(replace(program.target, application="rota sanitize"), size=1)
        try:
            return await copies.sanitize(database, name, force=force)
        finally:
            await database.stop()
            await program.stop()

    done = asyncio.run(run())
    if as_json:
        terminal.print_json(asdict(done))
        return
    for line in (
        f"Deleted all jobs, webhook targets, accounts and runner credentials in {name}.",
        f"Paused stored schedules: {done.paused_schedules:,}",
        f"Paused scheduled tasks: {', '.join(done.paused_kinds) or 'none'}",
        f"All work is paused. When this environment has its own object store and credentials, run: {ROTA} resume --all",
    ):
        terminal.out.print(terminal.plain(line))
