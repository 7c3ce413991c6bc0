"""Runs the same query on all databases at once, and leaves out those that fail or are slow."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from typing import Final

from rota.console.database_names import base_of
from rota.console.io.call import Call
from rota.console.io.masking import masked
from rota.console.problems import Problem

NONE_AVAILABLE: Final = "None of the databases is available. The console recovers as soon as one is back."


@dataclass(frozen=True, slots=True)
class Answers[T]:
    """The results of the databases that answered, and the errors of the others, both by name."""

    results: dict[str, T]
    errors: dict[str, str]

    def require_any(self) -> None:
        """Raises a `Problem` if no database answered."""
        if not self.results:
            raise Problem(503, NONE_AVAILABLE)


def call_on(call: Call, name: str) -> Call:
    """Returns the request as if its URL named this database. Its pool is not open yet."""
    return replace(call, state=call.databases.named[name], base=base_of(name), pool=None)


async def ask_all[T](call: Call, query: Callable[[Call], Awaitable[T]]) -> Answers[T]:
    """Calls `query` for each database. It takes no longer than `console_database_timeout_s`."""

    async def answer_of(one: Call) -> T:
        return await masked(one, await query(one))

    async def ask(name: str) -> T | Problem:
        one = call_on(call, name)
        try:
            return await one.state.ask(lambda pool: answer_of(replace(one, pool=pool)))
        except Problem as problem:
            return problem

    names = list(call.shown)
    answers: Answers[T] = Answers({}, {})
    for name, answer in zip(names, await asyncio.gather(*map(ask, names)), strict=True):
        if not isinstance(answer, Problem):
            answers.results[name] = answer
        elif answer.status == 503:
            answers.errors[name] = str(answer)
        else:
            raise answer
    return answers
