"""Roles (queues, or worker groups): which kinds and passes a worker runs.

A kind declares its role in code, or has the role `default`. A worker has the role `all`, or a list of roles. The table
`[roles]` in rota.toml can list the kinds of a role, which overrides the declarations for that role.

A job can name a queue, which replaces its kind's role. A worker with the setting `queue` runs such jobs of any kind.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from rota.errors import EnqueueError, SettingsError
from rota.queue.arguments.validation import checked_option
from rota.queue.conditions import ALL_QUEUES, Served
from rota.settings import WEBHOOK_KIND, Settings

ALL_ROLES: Final = "all"
DEFAULT_QUEUE: Final = "default"
WEBHOOK_QUEUE: Final = "webhooks"
"""The role that runs the webhook deliveries. Every program has it."""


def is_queue_name(name: object) -> bool:
    """Returns whether this is a valid role for a kind: any name that an enqueue accepts as a queue."""
    try:
        checked_option("queue", name)
    except EnqueueError:
        return False
    return isinstance(name, str)


def kinds_of(roles: Sequence[str], *, kinds: Mapping[str, str], table: Mapping[str, Sequence[str]]) -> frozenset[str]:
    """Returns the kinds that a worker with these roles runs.

    Args:
        roles: The worker's roles.
        kinds: The role of each of the application's kinds.
        table: The kinds of each role, from `[roles]`.

    Raises:
        SettingsError: A role is unknown, or `[roles]` names an unknown kind.
    """
    for role, named in table.items():
        for kind in named:
            if kind not in kinds and kind != WEBHOOK_KIND:
                raise SettingsError(
                    f"[roles] {role} names {kind!r}, a task that this program does not have. "
                    f"Its tasks: {', '.join(sorted(kinds)) or 'none'}."
                )
    if ALL_ROLES in roles:
        return frozenset(kinds)
    taken: set[str] = set()
    for role in roles:
        own = table[role] if role in table else [kind for kind, named in kinds.items() if named == role]
        if not own and role not in table and role != WEBHOOK_QUEUE:
            known = sorted({*kinds.values(), *table, ALL_ROLES})
            raise SettingsError(f"No task of this program has the queue {role!r}. Its queues: {', '.join(known)}.")
        taken.update(own)
    return frozenset(taken)


def roles_of(settings: Settings) -> tuple[str, ...]:
    """Returns the roles and queues of a worker. With queues, the default role `all` does not apply."""
    if not settings.queue:
        return settings.role
    return tuple(dict.fromkeys([*(role for role in settings.role if role != ALL_ROLES), *settings.queue]))


def served_by(settings: Settings, *, kinds: Mapping[str, str], ordered: bool = False) -> Served:
    """Returns what a worker claims. `kinds` and the errors are those of `kinds_of`, but a queue may be unknown."""
    for queue in settings.queue:
        try:
            checked_option("queue", queue)
        except EnqueueError as invalid:
            raise SettingsError(f"{invalid} It comes from --queue or the setting queue.") from None
    roles = roles_of(settings)
    if ALL_ROLES in roles:
        return ALL_QUEUES
    unknown = set(settings.queue).difference(kinds.values(), settings.roles)
    own = kinds_of([role for role in roles if role not in unknown], kinds=kinds, table=settings.roles)
    return Served(roles, tuple(sorted(kinds.keys() - own)) if settings.queue else (), ordered)


def delivers_webhooks(roles: Sequence[str], *, table: Mapping[str, Sequence[str]]) -> bool:
    """Returns whether a worker with these roles runs webhook deliveries. The arguments are those of `kinds_of`."""
    return ALL_ROLES in roles or any(
        WEBHOOK_KIND in table[role] if role in table else role in (DEFAULT_QUEUE, WEBHOOK_QUEUE) for role in roles
    )
