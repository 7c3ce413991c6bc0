"""A worker's concurrency budget: how many places it has, and which kinds share them. Pure.

See docs/adr/0024-concurrency-budget.md.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rota.errors import SettingsError
from rota.queue.declarations.kind_settings import LIMIT, KindSettings
from rota.queue.declarations.queues import ALL_ROLES, DEFAULT_QUEUE, roles_of
from rota.settings import Settings
lazy from rota.worker.handlers.handler import Handler

DEFAULT_CONCURRENCY: Final = 20
"""Each thread and child process may hold a database connection, and PostgreSQL allows 100 by default."""
DEFAULT_RESERVE: Final = 5
"""Further places, so that long jobs do not hold up every other kind. A concurrency that is set has none."""


@dataclass(frozen=True, slots=True)
class Budget:
    """At most `size` jobs of these kinds run at once in one worker process, and `reserve` more if those take long."""

    size: int = 0
    kinds: frozenset[str] = frozenset()
    reserve: int = 0


NO_BUDGET: Final = Budget()


def budget_of(handlers: Mapping[str, Handler], concurrency: int | None, *, children: int | None = None) -> Budget:
    """Returns the budget of a worker. The default one leaves out coroutines, and kinds whose limit was raised.

    Args:
        children: The default size of the process pool, if the worker has `--pool process`.
    """
    enabled = {name: one for name, one in handlers.items() if one.kind.limit}
    if concurrency:
        budget = Budget(concurrency, frozenset(enabled))
    elif children:
        budget = Budget(children, frozenset(name for name, one in enabled.items() if one.in_child))
    else:
        kinds = frozenset(name for name, one in enabled.items() if one.kind.limit <= LIMIT and _has_thread(one))
        budget = Budget(DEFAULT_CONCURRENCY, kinds, DEFAULT_RESERVE)
    return budget if budget.kinds else NO_BUDGET


def _has_thread(handler: Handler) -> bool:
    return handler.in_child or not handler.is_async


def threads_max(
    handlers: Mapping[str, Handler], kinds: Mapping[str, KindSettings], budget: Budget, *, cpus: int
) -> int:
    """Returns how many jobs can run in threads and child processes at once, without those that exec servers limit."""
    own = [kind for name, kind in kinds.items() if _has_thread(handlers[name]) and not kind.exec]

    def total(group: list[KindSettings]) -> int:
        others = sum(min(kind.limit, kind.limits.fleet or kind.limit) for kind in group if not kind.cpu_bound)
        return others + cpus * any(kind.cpu_bound for kind in group)

    shared = total([kind for kind in own if kind.name in budget.kinds])
    return min(shared, budget.size + budget.reserve) + total([kind for kind in own if kind.name not in budget.kinds])


def default_limit(settings: Settings, cpus: Callable[[], int]) -> int:
    """Returns the limit of a kind that sets none. One kind can fill a process pool, unless the setting was changed."""
    if settings.pool != "process" or settings.limit != LIMIT:
        return settings.limit
    return max(LIMIT, concurrency_of(roles_of(settings), settings) or cpus())


def concurrency_of(roles: Sequence[str], settings: Settings) -> int | None:
    """Returns the concurrency that is set for a worker with these roles, or None. The roles' own values add up."""
    own = [settings.role_concurrency.get(role) for role in set(roles)]
    if not any(own):
        return settings.concurrency
    return sum(filter(None, own)) + (0 if all(own) else settings.concurrency or DEFAULT_CONCURRENCY)


def check_roles(settings: Settings, declared: Collection[str]) -> None:
    """Raises SettingsError if `role_concurrency` names a role that is neither declared by a kind nor in `roles`."""
    known = {*declared, *settings.roles, ALL_ROLES, DEFAULT_QUEUE}
    for role in settings.role_concurrency:
        if role not in known:
            raise SettingsError(
                f"[role_concurrency] names {role!r}, a queue that no task of this program has. "
                f"Its queues: {', '.join(sorted(known))}."
            )
