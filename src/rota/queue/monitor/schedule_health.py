"""The findings of `rota doctor` about stored schedules."""

from dataclasses import dataclass
from typing import Final

from rota.formats.hints import ROTA
from rota.queue.monitor.advice import Advice
from rota.queue.monitor.health import Check, Level
lazy from rota.queue.schedules import label_of

LATE_S: Final = 120.0
"""How long a schedule may wait for a worker, which is enough for an autoscaler to start one."""
_GONE: Final = "Start a worker that has the task, or change or delete the schedule"
_CAUSES: Final = {
    "broken": (Level.PROBLEM, "cannot be enqueued: {error}"),
    "gone": (Level.PROBLEM, "has the task {kind}, which no live worker declares"),
    "late": (Level.WARNING, "has been waiting for a worker for over two minutes"),
}


def _advice(cause: str) -> str:
    if cause == "broken":
        return Advice(f"Correct it with {ROTA} schedules set, or delete it.", note="Correct it, or delete it.")
    if cause == "gone":
        return Advice(f"{_GONE}: see {ROTA} schedules list.", note=f"{_GONE}.")
    return "Start a worker, or end the transaction that has changed the schedule."


@dataclass(frozen=True, slots=True)
class TroubledSchedules:
    """The `count` schedules of a kind that cannot run for the same cause, and one of them."""

    cause: str
    kind: str
    count: int
    tenant: str
    name: str
    error: str | None

    def check(self) -> Check:
        """Returns the finding."""
        level, template = _CAUSES[self.cause]
        subject = f"the schedule {label_of(self.tenant, self.name)}"
        if self.count > 1:
            subject += f" (and {self.count - 1:,} more)"
        finding = template.format(kind=self.kind, error=self.error)
        return Check("schedules", level, f"{subject} {finding}", _advice(self.cause))
