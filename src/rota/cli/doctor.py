"""`rota doctor`: checks the database, the workers and the runners, and prints advice for each problem."""

import asyncio
from dataclasses import asdict
from typing import Any, Final

from click.exceptions import Exit
from rich.text import Text

from rota.app import App
from rota.cli.each_database import covered
from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.slots.doctor import check_exec_servers
from rota.errors import RotaError
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.io.postgres.statements import Statements
from rota.queue.monitor.health import Check, Level, has_findings
from rota.runners.monitor.io.doctor import run_checks
from rota.runners.monitor.io.local_mode import check_local_mode

LEVEL_LABELS: Final = {
    Level.OK: ("ok", "green"),
    Level.NOTE: ("note", "cyan"),
    Level.WARNING: ("warning", "bold yellow"),
    Level.PROBLEM: ("problem", "bold red"),
}
INDENT: Final = 24


def doctor(dsn: Dsn = None, schema: Schema = None, as_json: Json = False) -> None:
    """Check the database and the workers, and suggest a fix for each problem.

    With several databases, it checks all of them unless one is selected. Exits with status 1 if there is a warning or a
    problem.
    """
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

    checks = asyncio.run(run())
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
