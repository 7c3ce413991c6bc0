"""`rota migrate`: shows and applies the migrations of Rota's schema."""

import asyncio
from typing import Annotated

import typer

from rota.app import App
from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.io.postgres import migrate as migrations
from rota.io.terminal import out, print_json, print_table, write

app = typer.Typer(
    help="Create or upgrade Rota's database schema. Without a subcommand, this runs `up`.",
    invoke_without_command=True,
    rich_markup_mode=None,
)


@app.callback()
def migrate(
    context: typer.Context,
    sql: Annotated[bool, typer.Option("--sql", help="Print all migrations as SQL instead of applying them.")] = False,
    schema: Schema = None,
    dsn: Dsn = None,
) -> None:
    """Create or upgrade Rota's database schema. Without a subcommand, this runs `up`."""
    if sql:
        write(migrations.script(read_settings(schema=schema).schema))
        raise typer.Exit
    if context.invoked_subcommand is None:
        up(context, dsn=dsn, schema=schema)


@app.command(short_help="Apply the pending migrations.")
def up(context: typer.Context, dsn: Dsn = None, schema: Schema = None, as_json: Json = False) -> None:
    """Apply the pending migrations. It is safe to run this from several processes at once."""

    async def run(program: App) -> None:
        try:
            applied = await migrations.up(program.target)
        finally:
            await program.stop()
        if as_json:
            print_json({"applied": [{"number": step.number, "name": step.name} for step in applied]})
            return
        for step in applied:
            out.print(f"applied {step.number:04}_{step.name}")
        if not applied:
            out.print("The schema is up to date.")

    asyncio.run(run(_app(context, dsn=dsn, schema=schema)))


@app.command(short_help="List the applied and the pending migrations.")
def status(context: typer.Context, dsn: Dsn = None, schema: Schema = None, as_json: Json = False) -> None:
    """List the applied and the pending migrations."""

    async def run(program: App) -> None:
        try:
            applied, missing = await migrations.status(program.target)
        finally:
            await program.stop()
        if as_json:
            print_json(
                {
                    "applied": [
                        {"number": step.number, "name": step.name, "at": step.applied_at.isoformat(), "by": step.by}
                        for step in applied
                    ],
                    "missing": [{"number": step.number, "name": step.name} for step in missing],
                }
            )
            return
        print_table(
            ("migration", "applied", "by"),
            [
                (f"{step.number:04}_{step.name}", f"{step.applied_at:%Y-%m-%d %H:%M}", f"Rota {step.by}")
                for step in applied
            ]
            + [(f"{step.number:04}_{step.name}", "missing", "run: rota migrate up") for step in missing],
        )

    asyncio.run(run(_app(context, dsn=dsn, schema=schema)))


def _app(context: typer.Context, **flags: str | None) -> App:
    """Builds the app for a subcommand, whose options may also precede it: `rota migrate --dsn … status`."""
    parent_options = context.parent.params if context.parent is not None else {}
    return App(settings=read_settings(**{name: value or parent_options.get(name) for name, value in flags.items()}))
