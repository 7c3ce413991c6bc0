"""`rota doctor`: checks the database, the workers and the runners, or a program, and prints advice."""

import asyncio
import sys
from contextlib import redirect_stdout
from dataclasses import asdict
from typing import Annotated, Any, Final

from click.exceptions import Exit
from rich.text import Text

from rota.app import App
from rota.cli.each_database import covered
from rota.cli.options import Dsn, Json, Schema, load_app, read_settings
from rota.cli.parameters import Argument
from rota.cli.slots.doctor import check_exec_servers
from rota.errors import RotaError
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.io.postgres.statements import Statements
from rota.queue.monitor.health import Check, Level, has_findings
from rota.runners.monitor.io.doctor import run_checks
from rota.runners.monitor.io.local_mode import check_local_mode
lazy from rota.cli.doctor_code import check_code, code_of
lazy from rota.queue.monitor.code_fit import Code

LEVEL_LABELS: Final = {
    Level.OK: ("ok", "green"),
    Level.NOTE: ("note", "cyan"),
    Level.WARNING: ("warning", "bold yellow"),
    Level.PROBLEM: ("problem", "bold red"),
}
INDENT: Final = 24


def doctor(
    app: Annotated[
        str | None,
        Argument(help="Check the stored jobs against this program instead, as shop:app.", metavar="APP"),
    ] = None,
    dsn: Dsn = None,
    schema: Schema = None,
    as_json: Json = False,
) -> None:
    """Check the database and the workers, and suggest a fix for each problem.

    With APP, it checks only whether that code can run the open jobs and the stored schedules, so that it can gate a
    deploy.

    With several databases, it checks all of them unless one is selected. Exits with status 1 if there is a warning or a
    problem.
    """
    if app is not None:
        _check_program(app, dsn=dsn, schema=schema, as_json=as_json)
        return
    program = App(settings=read_settings(dsn=dsn, schema=schema))
    if names := covered(program.settings):
        _report_each(asyncio.run(_check_each(program, names)), as_json=as_json)
        return

    async def run() -> list[Check]:
        try:
            checks = await run_checks(await program._database(), program.settings)
            return checks + await check_exec_servers(program.settings) + await check_local_mode(program.settings)
        finally:
            await program.stop()

    _report(asyncio.run(run()), as_json=as_json)


def _check_program(name: str, *, dsn: str | None, schema: str | None, as_json: bool) -> None:
    # What the program prints is not a result of this command.
    with redirect_stdout(sys.stderr):
        program = load_app(name, dsn=dsn, schema=schema)
        found = asyncio.run(_check_code_in_each(program, code_of(program)))
    if covered(program.settings):
        _report_each(found, as_json=as_json)
    else:
        _report(found[""], as_json=as_json)


async def _check_code_in_each(program: App, code: Code) -> dict[str, list[Check]]:
    """Returns the checks by database. Unless there are several, the key is empty."""
    found = {}
    try:
        if not (names := covered(program.settings)):
            return {"": await check_code(program, code)}
        for name in names:
            try:
                found[name] = await check_code(program.on(name), code)
            except RotaError as error:
                found[name] = [Check("database", Level.PROBLEM, str(error))]
    finally:
        await program.stop()
    return found


def _report(checks: list[Check], *, as_json: bool) -> None:
    if as_json:
        terminal.print_json(plain(checks))
    else:
        for check in checks:
            show(check)
    if has_findings(checks):
        raise Exit(1)


async def _check_each(program: App, names: list[str]) -> dict[str, list[Check]]:
    """Checks all databases at once. One that cannot be queried has a single check, which is a problem."""
    names_by_identity: dict[tuple[Any, ...], list[str]] = {}

    async def check(name: str) -> list[Check]:
        try:
            database = await program.on(name)._database()
            (identity,) = await Statements(database, "rota.queue.monitor.io.sql").fetch("identity.sql")
            names_by_identity.setdefault(tuple(identity), []).append(name)
            return await run_checks(database, program.on(name).settings)
        except RotaError as error:
            return [Check("database", Level.PROBLEM, str(error))]

    try:
        found = dict(zip(names, await asyncio.gather(*map(check, names)), strict=True))
    finally:
        await program.stop()
    for same in names_by_identity.values():
        if len(same) > 1:
            words = f"The names {' and '.join(sorted(same))} lead to the same database."
            found[max(same)].append(Check("database", Level.PROBLEM, words, "Give each name its own database."))
    found[names[-1]] += await check_exec_servers(program.settings) + await check_local_mode(program.settings)
    return found


def _report_each(found: dict[str, list[Check]], *, as_json: bool) -> None:
    ok = not any(map(has_findings, found.values()))
    if as_json:
        rows = [{"database": name, **asdict(check)} for name, checks in found.items() for check in checks]
        terminal.print_json({"ok": ok, "checks": rows})
    else:
        for name, checks in found.items():
            terminal.out.print(f"Database {name}:", style="bold")
            for check in checks:
                show(check)
    if not ok:
        raise Exit(1)


def plain(checks: list[Check]) -> dict[str, Any]:
    """Returns the checks as JSON values."""
    return {"ok": not has_findings(checks), "checks": [asdict(check) for check in checks]}


def show(check: Check) -> None:
    """Prints one check: its level, subject and finding, with the advice below."""
    level, style = LEVEL_LABELS[check.level]
    terminal.print_hanging(Text.assemble((f"{level:<9}", style), label(check.about)), check.words, indent=INDENT)
    if check.advice is not None:
        terminal.print_hanging(Text(), Text.assemble(("→ ", "dim"), terminal.plain(check.advice)), indent=INDENT)
