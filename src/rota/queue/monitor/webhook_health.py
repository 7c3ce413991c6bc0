"""The webhook targets that need attention, and the checks of `rota doctor` for them."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final
from uuid import UUID

from rota.formats.hints import ROTA
from rota.queue.monitor.health import Check, Level

COUNT_MAX: Final = 10_000
"""Counting a target's deliveries stops here, so that a count costs the same whatever the backlog."""


@dataclass(frozen=True, slots=True)
class TroubledTarget:
    """A target that is off, backs off, or has held deliveries. `host` is all that any viewer may see of its URL."""

    id: UUID
    tenant: str | None
    host: str
    description: str
    enabled: bool
    disabled_reason: str | None
    failures: int
    backoff_until: datetime | None
    held: int
    pending: int

    @property
    def words(self) -> str:
        """The finding, as one clause."""
        subject = f"the webhook target {self.host}"
        if not self.enabled and self.held:
            return f"{subject} is turned off, with {_deliveries(self.held, 'held')}"
        if not self.enabled:
            return f"{subject} is turned off"
        if self.backoff_until is not None and self.pending:
            return f"{subject} is backing off, with {_deliveries(self.pending, 'pending')}"
        return f"{subject} has {_deliveries(self.held, 'held')}"


@dataclass(frozen=True, slots=True)
class TroubledTargets:
    """The first of the targets that need attention, and the number of all."""

    targets: Sequence[TroubledTarget] = ()
    total: int = 0


def examine_webhooks(troubled: TroubledTargets) -> list[Check]:
    """Returns a warning for each target."""
    checks = [Check("webhooks", Level.WARNING, target.words, _advice(target)) for target in troubled.targets]
    more = troubled.total - len(troubled.targets)
    if more:
        words = "1 more webhook target needs" if more == 1 else f"{more:,} more webhook targets need"
        checks.append(Check("webhooks", Level.WARNING, f"{words} attention", f"List them with: {ROTA} webhooks list"))
    return checks


def _advice(target: TroubledTarget) -> str:
    if not target.enabled:
        advice = f"Remove it, or run: {ROTA} webhooks enable {target.id} && {ROTA} webhooks replay {target.id}"
        if target.disabled_reason:
            return f"{target.disabled_reason.rstrip('.')}. {advice}"
        return advice
    if target.backoff_until is not None and target.pending:
        return f"They are sent once it accepts one. For its responses, run: {ROTA} webhooks log {target.id}"
    return f"To send them, run: {ROTA} webhooks replay {target.id} --state held"


def _deliveries(count: int, state: str) -> str:
    if count == 1:
        return f"1 {state} delivery"
    if count >= COUNT_MAX:
        return f"{count:,} or more {state} deliveries"
    return f"{count:,} {state} deliveries"
