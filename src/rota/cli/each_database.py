"""Runs a command on each of several named databases, unless one of them is selected."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from rota.app import App
from rota.errors import RotaError, SettingsError
from rota.io.terminal import print_json
from rota.settings import Settings
lazy from rota.cli import messages


def covered(settings: Settings) -> list[str]:
    """Returns the names of all databases if none is selected. Otherwise it is empty, and the settings name just one."""
    return [] if settings.database else list(settings.databases)


def run_on_each[T](
    app: App, work: Callable[[App], Coroutine[Any, Any, T]], report: Callable[[App, T], Any], *, as_json: bool
) -> None:
    """Awaits `work` for all databases at once, so that none delays another. Failures are reported at the end.

    Args:
        app: The application.
        work: The command's work on one database.
        report: Prints a result of `work` as text, or with `as_json` returns it as JSON values.
        as_json: Prints the results as one JSON object, under `databases` and their names if there are several.
    """
    names, results, failures = covered(app.settings), {}, {}
    if not names:
        result = report(app, asyncio.run(work(app)))
        if as_json:
            print_json(result)
        return

    async def attempt(name: str) -> T | RotaError:
        try:
            return await work(app.on(name))
        except RotaError as error:
            return error

    async def attempt_all() -> list[T | RotaError]:
        return await asyncio.gather(*map(attempt, names))

    for name, outcome in zip(names, asyncio.run(attempt_all()), strict=True):
        if isinstance(outcome, RotaError):
            results[name], failures[name] = {"error": str(outcome)}, outcome
        else:
            results[name] = report(app.on(name), outcome)
    if as_json:
        print_json({"databases": results})
    if errors := list(failures.values()):
        message = " ".join(f"Database {name}: {error}" for name, error in failures.items())
        status = 2 if all(isinstance(error, SettingsError) for error in errors) else 1
        messages.fail(message, error_type=type(errors[0]).__name__, status=status, as_json=as_json)
