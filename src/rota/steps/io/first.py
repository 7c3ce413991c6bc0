"""Implements `ctx.first`: a race between step calls. The order of their outcomes is stored, so it needs no record."""

import asyncio
import inspect
from collections.abc import Mapping
from contextvars import ContextVar
from typing import Any, Final

from rota.errors import StepError
from rota.interfaces.suspension import SUSPENDING, is_suspension

IN_RACE: Final = ContextVar("rota_in_race", default=False)
"""Whether the caller is a branch of a race, where step calls return coroutines even in a plain handler."""


def check_branches(branches: Mapping[str, Any]) -> None:
    """Raises `StepError` unless there are branches, and each is an awaitable or a function."""
    invalid = [key for key, branch in branches.items() if not (callable(branch) or inspect.isawaitable(branch))]
    if branches and not invalid:
        return
    for branch in filter(inspect.iscoroutine, branches.values()):
        branch.close()
    problem = f"got a {type(branches[invalid[0]]).__name__} as {invalid[0]}" if invalid else "got nothing to wait for"
    raise StepError(
        f"ctx.first {problem}. In an async task, pass calls without await: paid=ctx.wait('paid'). "
        "In a plain function, pass lambdas: paid=lambda: ctx.wait('paid')."
    )


async def race(branches: Mapping[str, Any]) -> tuple[str, Any]:
    """Returns the key and the result of the branch that ends first, or raises its error. It cancels the others."""
    tasks = {asyncio.create_task(_run(key, branch)): key for key, branch in branches.items()}
    for task in tasks:
        # The errors of the losers are not logged as unhandled.
        task.add_done_callback(lambda done: done.cancelled() or done.exception())
    try:
        done, losers = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    except BaseException as error:
        for task in tasks:
            task.cancel(SUSPENDING if is_suspension(error) else None)
        raise
    for task in losers:
        task.cancel()
    if losers:
        await asyncio.wait(losers)
    winner = next(task for task in tasks if task in done)
    return tasks[winner], winner.result()


async def _run(key: str, branch: Any) -> Any:
    IN_RACE.set(True)
    work = branch if inspect.isawaitable(branch) else branch()
    if not inspect.isawaitable(work):
        raise StepError(f"The function {key} of ctx.first must return a step call, as `lambda: ctx.wait('paid')` does.")
    return await work
