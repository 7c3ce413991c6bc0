"""Decides whether a call got no slot because its own job held them all, which a requeue cannot change.

The commands of other steps do not count: a step that ends keeps its result, so such a job does get further.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from rota.slots.client.claim_share import Instance

START_S: Final = 1.0
START_PART: Final = 0.1
"""The commands of a pipe ask at the same time, so the wait may begin with this much time in which the others start."""


@dataclass(frozen=True, slots=True)
class Held:
    """A slot that a command holds. `owner` is that of its `Attempt`."""

    owner: tuple[str, ...]
    instance_id: str
    service: str
    for_s: float


def blocks_itself(
    owner: tuple[str, ...], service: str, wait_s: float, *, held: Iterable[Held], instances: Sequence[Instance]
) -> bool:
    """Returns whether the commands of a call's step, or of its task outside steps, held every slot during its wait."""
    least_s = wait_s - min(START_S, wait_s * START_PART)
    own = [slot for slot in held if slot.owner and owner[: len(slot.owner)] == slot.owner and slot.for_s >= least_s]
    servers = [instance for instance in instances if service in instance.services]
    return bool(own) and bool(servers) and all(_fill(own, server, service) for server in servers)


def _fill(slots: Sequence[Held], server: Instance, service: str) -> bool:
    used = Counter(server.services.get(slot.service) for slot in slots if slot.instance_id == server.instance_id)
    waitgroup = server.services[service]
    return used[waitgroup] >= max(1, server.waitgroups.get(waitgroup, 0))
