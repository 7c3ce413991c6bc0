"""Implements `ctx.first`: a race between step calls. The order of their outcomes is stored, so it needs no record."""

import asyncio
import inspect
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final

from rota.errors import StepError
from rota.interfaces.suspension import SUSPENDING, is_suspension

IN_RACE: Final[ContextVar[Branch | None]] = ContextVar("rota_in_race", default=None)
"""The branch of a race that the caller belongs to. In one, step calls return coroutines even in a plain handler."""

NameOf = Callable[[object], str | None]
"""Returns the name of the step call that an awaitable is, if it is one."""


@dataclass(slots=True)
class Race:
    """One call of `ctx.first`.

    Attributes:
        outer: The branch of another race that has made the call.
        calls: For each branch that is a single step call, the name of that step.
        is_over: Whether the branches have been cancelled.
        awaits_losers: Whether a branch has ended, and the race waits until the others have stopped.
        in_time: The keys of the cancelled branches that have got a signal which was sent before that end, in order.
    """

    outer: Branch | None
    calls: dict[str, str] = field(default_factory=dict)
    is_over: bool = False
    awaits_losers: bool = False
    in_time: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Branch:
    """A branch of a race, and the task that runs it."""

    race: Race
    key: str
    task: asyncio.Task[Any] | None

    def rivals(self) -> set[str]:
        """Returns the names of the steps whose end will cancel this branch."""
        race = self.race
        if race.is_over:
            return set()
        names = {name for key, name in race.calls.items() if key != self.key}
        return names if race.outer is None else names | race.outer.rivals()


def own_branch() -> Branch | None:
    """Returns the branch that the current task runs. A task that a branch has created may outlive the race."""
    branch = IN_RACE.get()
    return branch if branch is not None and branch.task is asyncio.current_task() else None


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


async def race(branches: Mapping[str, Any], name_of: NameOf = lambda _: None) -> tuple[str, Any]:
    """Returns the key and the result of the branch that ends first, or raises its error. It cancels the others."""
    state = Race(own_branch())
    tasks = {key: asyncio.create_task(_run(state, key, branch, name_of)) for key, branch in branches.items()}
    for task in tasks.values():
        # The errors of the losers are not logged as unhandled.
        task.add_done_callback(lambda done: done.cancelled() or done.exception())
    try:
        done, losers = await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
    except BaseException as error:
        for task in tasks.values():
            task.cancel(SUSPENDING if is_suspension(error) else None)
        raise
    finally:
        state.is_over = True
    for task in losers:
        task.cancel()
    if losers:
        state.awaits_losers = True
        try:
            await asyncio.wait(losers)
        finally:
            state.awaits_losers = False
    ended = [key for key in state.in_time if not tasks[key].cancelled()]
    ended += [key for key, task in tasks.items() if task in done]
    return ended[0], tasks[ended[0]].result()


async def _run(state: Race, key: str, branch: Any, name_of: NameOf) -> Any:
    IN_RACE.set(Branch(state, key, asyncio.current_task()))
    work = branch if inspect.isawaitable(branch) else branch()
    if not inspect.isawaitable(work):
        raise StepError(f"The function {key} of ctx.first must return a step call, as `lambda: ctx.wait('paid')` does.")
    if (name := name_of(work)) is not None:
        state.calls[key] = name
    return await work
