"""Decides when a worker logs a kind that no worker runs, and what the advice for it is."""

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Final

from rota.formats.hints import ROTA
from rota.queue.declarations.queues import ALL_ROLES
from rota.queue.fleet.servers import OrphanKind

ADD_THE_TASK: Final = (
    "Import the task in the workers' program and restart them, or correct its name where it is enqueued or scheduled. "
    "If it was renamed, keep the old name until its jobs have run. "
    "If the workers of another queue have it, send it to that queue."
)
START_A_WORKER: Final = "Start a worker that declares it and serves its queue, or check the name in the enqueue call."
ABSENT_CHECKS: Final = 3
"""How many checks in a row must find that a task's workers are absent. They may only be restarting, or scaling up."""
QUEUES_NAMED: Final = 5
"""The most queues that a message names."""


def advice_for(orphan: OrphanKind) -> str:
    """Returns what would make the jobs run."""
    if orphan.is_pass:
        return (
            "Start a worker that declares it and serves its queue. "
            f"If no program has it, run `{ROTA} schedules delete NAME --in-code`."
        )
    return ADD_THE_TASK if orphan.is_unknown else START_A_WORKER


def queues_of(orphan: OrphanKind) -> str:
    """Formats the queues that the jobs name."""
    named = ", ".join(orphan.queues[:QUEUES_NAMED])
    if len(orphan.queues) > QUEUES_NAMED:
        return f"{named} and {len(orphan.queues) - QUEUES_NAMED:,} more"
    return named


class OrphanWarnings:
    """The warnings of one worker. A kind gets one, until a check no longer finds it."""

    def __init__(self) -> None:
        self._checks: dict[str, int] = {}
        self._warned: set[str] = set()

    def update(self, found: Iterable[OrphanKind], *, served: Collection[str]) -> tuple[list[OrphanKind], list[str]]:
        """Takes the result of a check. Returns the new warnings, and the kinds whose warning is resolved.

        The jobs that name a queue concern only its workers. `served` are the queues of this one.
        """
        orphans: dict[str, OrphanKind] = {}
        for orphan in found:
            own = tuple(queue for queue in orphan.queues if queue in served or ALL_ROLES in served)
            if own or not orphan.queues:
                orphans[orphan.kind] = replace(orphan, queues=own)
        self._checks = {kind: self._checks.get(kind, 0) + 1 for kind in orphans}
        certain = {kind for kind, one in orphans.items() if one.is_unknown or self._checks[kind] >= ABSENT_CHECKS}
        new, resolved = sorted(certain - self._warned), sorted(self._warned - orphans.keys())
        self._warned = self._warned.union(new).difference(resolved)
        return [orphans[kind] for kind in new], resolved
