"""`rota accounts audit`: show the console's audit log."""

from typing import Annotated

from rota.cli.accounts.running import Command, print_result, run
from rota.cli.options import Dsn, Json, Schema, filter_option
from rota.cli.parameters import Option
from rota.console.accounts.credentials import checked_label
from rota.io import terminal
lazy from rota.console.accounts.audit import AuditPage, describe_details
lazy from rota.console.accounts.io.audit import ID_MAX, AuditLog


def audit(  # noqa: PLR0917 - the options of a command
    tenant: Annotated[str | None, filter_option("--tenant", help="Only this tenant's log.", metavar="T")] = None,
    search: Annotated[str, Option("--search", help="Only entries that contain this text.", metavar="TEXT")] = "",
    before: Annotated[
        int | None, Option("--before", help="Only entries older than this one.", metavar="ID", min=1, max=ID_MAX)
    ] = None,
    limit: Annotated[int, Option("--limit", help="The most entries.", metavar="N", min=1, max=100_000)] = 50,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Show logins and the actions taken in the console and the API, newest first."""

    async def work(command: Command) -> AuditPage:
        wanted = None if tenant is None else checked_label(tenant, field="tenant")
        return await AuditLog(command.database).read(tenant=wanted, search=search, before=before, limit=limit)

    page = run(work, dsn, schema)
    if as_json or not page.entries:
        print_result(page, "No entry was found.", as_json=as_json)
    else:
        rows = [
            (
                f"{entry.at:%Y-%m-%d %H:%M:%S}",
                entry.actor + (f" (token {entry.token})" if entry.token else ""),
                entry.tenant or "",
                entry.action,
                entry.outcome,
                entry.address or "",
                describe_details(entry.details),
            )
            for entry in page.entries
        ]
        columns = ("time (UTC)", "who", "tenant", "action", "outcome", "from", "details")
        terminal.print_table(columns, rows, whole=("time (UTC)",))
    if page.next is not None and not as_json:
        terminal.write(f"For older entries, add: --before {page.next}\n")
