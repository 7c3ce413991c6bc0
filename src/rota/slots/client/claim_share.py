"""Decides how many jobs a worker may claim of the kinds that need exec slots. This module is pure.

A worker's claim share is `ceil(slots / clients)`, summed over the connected exec servers, plus a small headroom. That
stops one worker from claiming the whole queue while the others are idle. Without a connected exec server, it claims
nothing. All numbers come from HELLO messages, so there is nothing to configure.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

HEADROOM: Final = 2
"""Jobs claimed beyond the share, so that a freed slot finds a want waiting instead of waiting for the next claim."""
LEGACY_SHARE: Final = 2
"""The share assumed for a legacy address, which does not report its number of slots."""
SELECTIVE_MAX: Final = 10
"""This many jobs can wait for particular servers outside the share, so that the other servers still get work.

It is small, because each may hold a database connection while its timeout runs.
"""


@dataclass(frozen=True, slots=True)
class Instance:
    """One exec server, as described by its HELLO.

    Attributes:
        instance_id: Generated when the server starts.
        services: The waitgroup of each service.
        waitgroups: The number of slots in each waitgroup.
        clients: The number of connected clients, including this process.
        draining: Whether the server has stopped accepting work.
    """

    instance_id: str
    services: Mapping[str, str]
    waitgroups: Mapping[str, int]
    clients: int = 1
    draining: bool = False

    def share(self, service: str) -> int:
        """Returns this client's share of the service's waitgroup, or 0 if the service is not offered."""
        waitgroup = self.services.get(service)
        if waitgroup is None or self.draining:
            return 0
        return -(-self.waitgroups.get(waitgroup, 0) // max(1, self.clients))


def share(service: str, instances: Iterable[Instance], *, legacy: int = 0) -> int:
    """Returns how many jobs that need a service one worker process may hold at once.

    Args:
        service: The name of the service.
        instances: The connected exec servers, without duplicates.
        legacy: The number of legacy addresses, which may offer any service.

    Returns:
        The share, or 0 if no connected server offers the service.
    """
    slots = sum(instance.share(service) for instance in instances) + LEGACY_SHARE * legacy
    return slots + HEADROOM if slots else 0


def slots_of(services: Iterable[str], instances: Sequence[Instance]) -> int:
    """Returns the total number of slots, for all clients, of whichever service has the fewest."""
    active = [instance for instance in instances if not instance.draining]
    return min(
        (
            sum(instance.waitgroups.get(instance.services.get(service, ""), 0) for instance in active)
            for service in services
        ),
        default=0,
    )


def room(
    kind: str,
    *,
    services: Mapping[str, Sequence[str]],
    running: Mapping[str, int],
    instances: Sequence[Instance],
    legacy: int = 0,
    selective: Mapping[str, int] | None = None,
) -> int:
    """Returns how many more jobs of a kind that needs slots may be claimed.

    Kinds whose services use the same waitgroup count against the same share.

    Args:
        kind: The kind to claim.
        services: The services of each kind that needs slots.
        running: The number of jobs of each kind that run in this process.
        instances: The connected exec servers, without duplicates.
        legacy: The number of legacy addresses.
        selective: By service, the number of waiting calls that avoid one of the servers.

    Returns:
        The smallest remaining share among the kind's services; never negative.
    """

    def left(service: str) -> int:
        held = _held(service, services, running, instances)
        if selective:
            held -= min(held, SELECTIVE_MAX, sum(selective.get(name, 0) for name in pool_of([service], instances)))
        return max(0, share(service, instances, legacy=legacy) - held)

    return min(map(left, services[kind]), default=0)


def pool_of(services: Sequence[str], instances: Sequence[Instance]) -> tuple[str, ...]:
    """Returns these services, plus all that share a waitgroup with one of them on any exec server."""
    pools = set[tuple[str, str]]().union(*(_pools(service, instances) for service in services))
    pool = set(services)
    for instance in instances:
        pool |= {name for name, group in instance.services.items() if (instance.instance_id, group) in pools}
    return tuple(sorted(pool))


def _held(
    service: str, services: Mapping[str, Sequence[str]], running: Mapping[str, int], instances: Sequence[Instance]
) -> int:
    """Counts the jobs in this process that use, or will use, the same slots as this service."""
    pools = _pools(service, instances)
    return sum(
        running[kind]
        for kind, needed in services.items()
        if running.get(kind)
        if service in needed or any(pools & _pools(other, instances) for other in needed)
    )


def _pools(service: str, instances: Sequence[Instance]) -> set[tuple[str, str]]:
    return {
        (instance.instance_id, instance.services[service]) for instance in instances if service in instance.services
    }
