"""`rota doctor APP`: checks the stored work of a database against a program, with the decoders that its workers use."""

import asyncio
import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

from rota.app import App
from rota.app.origins import origins_of
from rota.cli.queue.progress import progress_bar
from rota.contrib import celery_app
from rota.io.postgres import migrate
from rota.queue.monitor.code_fit import Code, CodeFit, escaped_restrictions
from rota.queue.monitor.health import Check, Level
from rota.queue.monitor.io.stored_work import StoredWork
from rota.queue.payloads.misfits import misfit_of
from rota.reflection.introspection import signature_of
from rota.worker.handlers.handler import FRAMEWORK_TASK, Handler


def code_of(app: App) -> Code:
    """Describes all tasks of an app, whichever its settings select. Raises `SettingsError` if one is invalid."""
    misfits = {name: _misfit_for(handler) for name, handler in app._handlers.items()}
    return Code(misfits, app._passes.keys(), origins_of(app), is_celery=celery_app.is_loaded(), aliases=app._aliases())


def _misfit_for(handler: Handler) -> Callable[[str], str | None]:
    task = getattr(handler.function, FRAMEWORK_TASK, None)
    if task is None:
        return partial(misfit_of, handler.decode)
    # The arguments of a Django task meet its parameters only in the call.
    signature = signature_of(task.func, follow_wrapped=False)
    context = [None] if task.takes_context else []
    return lambda text: misfit_of(handler.decode, text) or _unbound(signature, context, handler.decode(text))


def _unbound(signature: inspect.Signature, context: list[None], arguments: Any) -> str | None:
    try:
        signature.bind(*context, *arguments.args, **arguments.kwargs)
    except TypeError as error:
        return str(error)
    return None


async def check_code(app: App, code: Code) -> list[Check]:
    """Checks the app's database, which may still have the schema of the previous release.

    Raises:
        DatabaseError: The database is unavailable, or a query failed.
    """
    applied, _ = await migrate.status(app.target)
    if not applied:
        return [Check("jobs", Level.OK, f"the schema {app.target.schema!r} does not exist yet, so there are none")]
    stored = StoredWork(await app._database())
    fit = CodeFit(code, await stored.apps())
    last_id, total = await stored.extent()
    # Validators run in a thread, because they may block, or use Django's ORM.
    with progress_bar("Checking jobs", total=total) as advance:
        async for page in stored.jobs(code.misfits, last_id=last_id):
            async for values in stored.values(await asyncio.to_thread(fit.add, page)):
                await asyncio.to_thread(fit.add_values, values)
            advance(len(page))
    for pages in (stored.schedules(), stored.follow_ups()):
        async for page in pages:
            await asyncio.to_thread(fit.add, page)
    return [*escaped_restrictions(code, await stored.restrictions()), *fit.checks()]
