"""What a worker tells the database about its program's kinds, so that `rota.demand` works while no worker runs."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from rota.queue.kind import Kind
from rota.queue.role import DEFAULT_ROLE, WEBHOOK_ROLE, delivers_webhooks
from rota.settings import WEBHOOK_KIND


@dataclass(frozen=True, slots=True)
class DeclaredKind:
    """A row of the table `declared_kinds`.

    Attributes:
        roles: The roles whose workers run the kind, besides `all`.
        limits: Its limits across all workers, from `Limits.as_dict`.
        needs: The feature for which older workers may not run the kind while this worker is live. It is only stored in
            the worker's row.
    """

    roles: Sequence[str]
    limits: Mapping[str, int | float | bool]
    needs: str | None = None


def needed_feature(*, at_most_once: bool, compensate: bool) -> str | None:
    """Returns the option of a kind that a worker of release 0.2.0 would not keep to, if there is one."""
    return "at_most_once" if at_most_once else "compensate" if compensate else None


def declared_kinds(
    kinds: Sequence[Kind], *, table: Mapping[str, Sequence[str]], has_proxy: bool = False
) -> dict[str, DeclaredKind]:
    """Returns the declarations of a program's kinds and of the webhook deliveries. `table` is the setting `roles`."""
    delivering = [role for role in {DEFAULT_ROLE, WEBHOOK_ROLE, *table} if delivers_webhooks([role], table=table)]
    declared = {WEBHOOK_KIND: DeclaredKind(sorted(delivering), {}, "webhook_proxy" if has_proxy else None)}
    for kind in kinds:
        roles = [role for role, named in table.items() if kind.name in named]
        if kind.role not in table:
            roles.append(kind.role)
        needs = needed_feature(at_most_once=kind.at_most_once, compensate=kind.compensate)
        declared[kind.name] = DeclaredKind(sorted(roles), kind.limits.as_dict(), needs)
    return declared
