"""What a worker tells the database about its program's kinds, so that `rota.demand` works while no worker runs."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.declarations.queues import DEFAULT_QUEUE, WEBHOOK_QUEUE, delivers_webhooks
from rota.settings import WEBHOOK_KIND


@dataclass(frozen=True, slots=True)
class DeclaredKind:
    """A row of the table `declared_kinds`.

    Attributes:
        roles: The roles whose workers run the kind, besides `all`.
        limits: Its limits across all workers, from `Limits.as_dict`.
        time_zone: The `TIME_ZONE` of its Django project.
    """

    roles: Sequence[str]
    limits: Mapping[str, int | float | bool]
    time_zone: str | None = None


def declared_kinds(
    kinds: Sequence[KindSettings], *, table: Mapping[str, Sequence[str]], time_zone: str | None = None
) -> dict[str, DeclaredKind]:
    """Returns the declarations of a program's kinds and of the webhook deliveries. `table` is the setting `roles`."""
    delivering = [role for role in {DEFAULT_QUEUE, WEBHOOK_QUEUE, *table} if delivers_webhooks([role], table=table)]
    declared = {WEBHOOK_KIND: DeclaredKind(sorted(delivering), {})}
    for kind in kinds:
        roles = [role for role, named in table.items() if kind.name in named]
        if kind.queue not in table:
            roles.append(kind.queue)
        declared[kind.name] = DeclaredKind(sorted(roles), kind.limits.as_dict(), time_zone)
    return declared
