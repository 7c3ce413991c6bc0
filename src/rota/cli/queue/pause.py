"""`rota pause` and `rota resume`: stop and restart the claiming of a kind, a tenant, or all jobs."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Annotated, Any

import typer

from rota.app import App
from rota.cli.options import Dsn, Json, Schema, filter_option, read_settings
from rota.cli.queue.filters import parse_age
from rota.cli.queue.names import suggestion, warn_about_unknown_kinds
from rota.errors import SettingsError
from rota.io import terminal
from rota.queue.pause import Pause, PauseScope

Kind = Annotated[str | None, typer.Argument(help="A kind (job type), or the name of a pass.", metavar="KIND")]
Tenant = Annotated[
    str | None, filter_option("--tenant", help="This tenant's jobs, of all kinds.", metavar="T", changes=True)
]
All = Annotated[bool, typer.Option("--all", help="All jobs.")]
Note = Annotated[str | None, typer.Option("--note", help="The reason, which is shown with the pause.", metavar="TEXT")]
For = Annotated[
    str | None,
    typer.Option("--for", help="How long to pause: 90s, 15m, 2h, 3d. Default: until resumed.", metavar="TIME"),
]


def pause(  # noqa: PLR0917 - the options of a command
    kind: Kind = None,
    tenant: Tenant = None,
    everything: All = False,
    note: Note = None,
    duration: For = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Pause a kind, a tenant or all jobs: workers stop claiming them, and running jobs continue.

    Without arguments, this lists the pauses in effect.
    """
    for_s = parse_age(duration, "--for")
    list_only = kind is None and tenant is None and not everything and note is None and for_s is None
    if not list_only:
        _require_one(kind, tenant, everything)

    async def work(program: App) -> None:
        if not list_only:
            await program.pause(kind, tenant=tenant, everything=everything, note=note, for_s=for_s)
        if kind is not None:
            await warn_about_unknown_kinds(await program.database(), [kind], as_json=as_json)
        pauses = await program.pauses()
        if as_json:
            terminal.print_json([plain(pause) for pause in pauses])
        elif not pauses:
            terminal.out.print("Nothing is paused.")
        else:
            terminal.print_table(
                ("paused", "since (UTC)", "until (UTC)", "by", "note"),
                [
                    (
                        describe_scope(pause),
                        _time(pause.paused_at),
                        _time(pause.until),
                        pause.paused_by,
                        pause.note or "",
                    )
                    for pause in pauses
                ],
            )

    with_app(work, dsn=dsn, schema=schema)


def resume(  # noqa: PLR0917 - the options of a command
    kind: Kind = None,
    tenant: Tenant = None,
    everything: All = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Resume a paused kind, a paused tenant or all jobs."""
    _require_one(kind, tenant, everything)

    async def work(program: App) -> None:
        ended = await program.resume(kind, tenant=tenant, everything=everything)
        if as_json:
            terminal.print_json(None if ended is None else plain(ended))
            if ended is None:
                raise typer.Exit(1)
            return
        if ended is None:
            scope = PauseScope.TENANT if kind is None else PauseScope.KIND
            paused = [pause.name for pause in await program.pauses() if pause.scope is scope and pause.name]
            hint = suggestion(kind or tenant or "", paused)
            terminal.out.print(terminal.plain(f"That was not paused.{hint} `rota pause` lists the pauses."))
            raise typer.Exit(1)
        terminal.out.print(terminal.plain(f"Resumed {describe_scope(ended)}, which {ended.paused_by} had paused."))

    with_app(work, dsn=dsn, schema=schema)


def _require_one(kind: str | None, tenant: str | None, everything: bool) -> None:
    if (kind is not None) + (tenant is not None) + everything != 1:
        raise SettingsError("Give exactly one of a kind, --tenant T and --all.")


def with_app(work: Callable[[App], Awaitable[None]], *, dsn: str | None, schema: str | None) -> None:
    """Runs a command's coroutine with a started `App` that has no handlers."""

    async def run() -> None:
        async with App(settings=read_settings(dsn=dsn, schema=schema)) as program:
            await work(program)

    asyncio.run(run())


def describe_scope(pause: Pause) -> str:
    """Names the jobs that a pause applies to."""
    return "all work" if pause.scope is PauseScope.ALL else f"{pause.scope} {pause.name}"


def plain(pause: Pause) -> dict[str, Any]:
    """Returns a pause as JSON values."""
    return {
        "scope": pause.scope.value,
        "name": pause.name,
        "note": pause.note,
        "paused_by": pause.paused_by,
        "paused_at": pause.paused_at.isoformat(),
        "until": pause.until.isoformat() if pause.until else None,
    }


def _time(when: Any) -> str:
    return "until resumed" if when is None else f"{when:%Y-%m-%d %H:%M}"
