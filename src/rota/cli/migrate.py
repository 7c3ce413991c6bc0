"""`rota migrate`: shows and applies the migrations of Rota's schema."""

import sys
from typing import Annotated, Any

import click
from click.exceptions import Exit

from rota.app import App
from rota.cli.commands import Group
from rota.cli.each_database import covered, run_on_each
from rota.cli.options import Dsn, Json, Schema, duration_option, read_settings
from rota.cli.parameters import Argument, Option
from rota.formats.hints import ROTA
from rota.formats.text import visible
from rota.io.postgres import migrate as migrations
from rota.io.postgres.grants import Use, script
from rota.io.postgres.upgrade import TIMEOUT_S, Options
from rota.io.terminal import out, print_table, write

Status = tuple[list[migrations.Applied], list[migrations.Migration]]
Wait = Annotated[
    float, duration_option("--wait", help="How long to wait for a database that is unavailable. Default: not at all.")
]
Timeout = Annotated[
    float,
    duration_option("--timeout", help="How long other transactions may hold up one migration. Default: 5 minutes."),
]


@click.group(cls=Group, invoke_without_command=True)
@click.pass_context
def app(
    context: click.Context,
    sql: Annotated[bool, Option("--sql", help="Print an SQL script that creates or upgrades the schema.")] = False,
    schema: Schema = None,
    dsn: Dsn = None,
) -> None:
    """Create or upgrade Rota's database schema. Without a subcommand, this runs `up`."""
    if sql:
        write(migrations.script(read_settings(schema=schema).schema))
        raise Exit
    if context.invoked_subcommand is None:
        context.invoke(up, dsn=dsn, schema=schema)


@app.command(short_help="Apply the pending migrations.")
@click.pass_context
def up(
    context: click.Context,
    *,
    dsn: Dsn = None,
    schema: Schema = None,
    as_json: Json = False,
    wait_s: Wait = 0,
    timeout_s: Timeout = TIMEOUT_S,
) -> None:
    """Apply the pending migrations. Workers may keep running, and several processes may run this at once."""
    everywhere = _app(context, dsn=dsn, schema=schema)

    async def run(program: App) -> list[migrations.Migration]:
        label = f"Database {program.settings.database}: " if covered(everywhere.settings) else ""

        def announce(line: str) -> None:
            if not as_json:
                out.print(label + line)

        options = Options(
            timeout_s=timeout_s,
            report=lambda line: print(label + visible(line), file=sys.stderr),
            applied=lambda steps: announce(migrations.describe(steps, program.settings.schema)),
        )
        try:
            applied = await migrations.up(program.target, options, wait_s=wait_s)
            if not (applied or as_json):
                recorded, _ = await migrations.status(program.target)
                announce(_newer_note(recorded, program) or "The schema is up to date.")
        finally:
            await program.stop()
        return applied

    def report(_: App, applied: list[migrations.Migration]) -> dict[str, Any]:
        return {"applied": [{"number": step.number, "name": step.name} for step in applied]}

    run_on_each(everywhere, run, report, as_json=as_json)


@app.command(short_help="List the applied and the pending migrations.")
@click.pass_context
def status(context: click.Context, dsn: Dsn = None, schema: Schema = None, as_json: Json = False) -> None:
    """List the applied and the pending migrations."""
    everywhere = _app(context, dsn=dsn, schema=schema)

    async def run(program: App) -> Status:
        try:
            return await migrations.status(program.target)
        finally:
            await program.stop()

    def report(program: App, found: Status) -> dict[str, Any] | None:
        applied, missing = found
        if as_json:
            return {
                "applied": [
                    {"number": step.number, "name": step.name, "at": step.applied_at.isoformat(), "by": step.by}
                    for step in applied
                ],
                "missing": [{"number": step.number, "name": step.name} for step in missing],
                "program": migrations.migrations(program.settings.schema)[-1].number,
                "oldest_program": max((step.oldest_program for step in applied), default=None),
            }
        if covered(everywhere.settings):
            out.print(f"Database {program.settings.database}:", style="bold")
        print_table(
            ("migration", "applied", "by"),
            [(step.label, f"{step.applied_at:%Y-%m-%d %H:%M}", f"Rota {step.by}") for step in applied]
            + [(step.label, "missing", f"run: {ROTA} migrate up") for step in missing],
        )
        if note := _newer_note(applied, program):
            out.print(note)
        return None

    run_on_each(everywhere, run, report, as_json=as_json)


@app.command(short_help="Print or apply the grants that a database role needs.")
@click.pass_context
def grants(
    context: click.Context,
    role: Annotated[str, Argument(metavar="ROLE", help="The name of the PostgreSQL role.")],
    *,
    uses: Annotated[
        list[Use],
        Option("--for", metavar="USE", help=f"One of {', '.join(Use)}. May be repeated."),
    ],
    apply: Annotated[bool, Option("--apply", help="Run the SQL instead of printing it.")] = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Print the SQL that gives a database role the privileges that it needs. It revokes nothing."""
    everywhere = _app(context, dsn=dsn, schema=schema)
    sql = script(role, uses, schema=everywhere.settings.schema)
    if not apply:
        write(sql)
        return

    async def run(program: App) -> None:
        try:
            await migrations.grant(program.target, sql)
        finally:
            await program.stop()

    def report(program: App, _: None) -> None:
        write(f"{role} has the grants for {' and '.join(uses)} in {program.target.shown}.\n")

    run_on_each(everywhere, run, report, as_json=False)


def _newer_note(applied: list[migrations.Applied], program: App) -> str | None:
    newer = ", ".join(step.label for step in migrations.newer(applied, program.settings.schema))
    return f"The schema is newer than this program ({newer}), and supports it." if newer else None


def _app(context: click.Context, **flags: str | None) -> App:
    """Builds the app for a subcommand, whose options may also precede it: `rota migrate --dsn … status`."""
    parent_options = context.parent.params if context.parent is not None else {}
    return App(settings=read_settings(**{name: value or parent_options.get(name) for name, value in flags.items()}))
