"""Ignores the spaces around a kind in a search, unless a kind has exactly that name.

A tenant always keeps its spaces, because the search would otherwise show the jobs of another one.
"""

import contextlib

from msgspec import structs

from rota.console.io.call import Call
from rota.console.parameters import Params
from rota.console.problems import Problem
from rota.formats.known_names import meant
from rota.formats.typed_names import trimmed
from rota.queue.monitor.io.queries import MonitorQueries


async def resolved[P: Params](call: Call, params: P) -> P:
    """Returns the parameters of a request that only reads, with the names of the kinds that they mean."""
    given: str | tuple[str, ...] = getattr(params, "kind", None) or ()
    names = (given,) if isinstance(given, str) else given
    if params.selects or all(name == trimmed(name) for name in names):
        return params
    known = set[str]()
    for state in call.shown.values() or [call.state]:
        with contextlib.suppress(Problem):  # The search itself reports a database that is unavailable.
            known.update(await state.ask(lambda database: MonitorQueries(database).known_kinds()))
    kinds = tuple(meant(name, known) for name in names)
    return structs.replace(params, kind=kinds[0] if isinstance(given, str) else kinds)
