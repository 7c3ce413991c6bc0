"""What a worker tells the database about its program's kinds, so that `rota.demand` works while no worker runs."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.declarations.queues import DEFAULT_QUEUE, WEBHOOK_QUEUE, delivers_webhooks
from rota.settings import WEBHOOK_KIND


@dataclass(frozen=True, slots=True)
class DeclaredKind:
    """A row of the table `declared_kinds`.

    Attributes:
        roles: The roles whose workers run the kind, besides `all`.
        limits: Its limits across all workers, from `stored_limits`.
        time_zone: The `TIME_ZONE` of its Django project.
        signature: Its parameters, from `Signature.as_json`.
        other_names: The other names of its task, with which it shares its limits.
    """

    roles: Sequence[str]
    limits: Mapping[str, int | float | bool]
    time_zone: str | None = None
    signature: str | None = None
    other_names: Sequence[str] = ()


def declared_kinds(
    kinds: Sequence[KindSettings],
    *,
    table: Mapping[str, Sequence[str]],
    time_zone: str | None = None,
    signatures: Mapping[str, str] = frozendict(),
) -> dict[str, DeclaredKind]:
    """Returns the declarations of a program's kinds and of the webhook deliveries. `table` is the setting `roles`."""
    delivering = [role for role in {DEFAULT_QUEUE, WEBHOOK_QUEUE, *table} if delivers_webhooks([role], table=table)]
    declared = {WEBHOOK_KIND: DeclaredKind(sorted(delivering), {})}
    limits = stored_limits(kinds)
    for kind in kinds:
        roles = roles_of_kind(kind.name, kind.queue, table=table)
        declared[kind.name] = DeclaredKind(
            roles, limits.get(kind.name, {}), time_zone, signatures.get(kind.name), kind.other_names
        )
    return declared


def stored_limits(kinds: Iterable[KindSettings]) -> dict[str, dict[str, int | float | bool]]:
    """Returns the limits of the kinds that have any, for `servers.limits`. They include the size of a chunk."""
    stored = {}
    for kind in kinds:
        values = kind.limits.as_dict()
        if kind.chunking:
            values |= {"chunk_size": kind.chunking.size, "chunk_wait_s": kind.chunking.wait_s}
        if values:
            stored[kind.name] = values
    return stored


def roles_of_kind(name: str, queue: str, *, table: Mapping[str, Sequence[str]]) -> list[str]:
    """Returns the roles that run a kind, whose task has this queue."""
    roles = [role for role, named in table.items() if name in named]
    if queue not in table:
        roles.append(queue)
    return sorted(roles)
