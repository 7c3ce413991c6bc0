"""The checks of `rota doctor` for exec servers and runners that rest."""

import shlex
from collections.abc import Sequence
from typing import Final

from rota.formats.hints import ROTA
from rota.queue.monitor.health import Check, Level
lazy from rota.model.machines import FailingMachine

SHOWN_MAX: Final = 20
"""Further machines are only counted."""


def examine_machines(resting: Sequence[FailingMachine]) -> list[Check]:
    """Returns a warning for each machine and service."""
    checks = [_check(row) for row in resting[:SHOWN_MAX]]
    more = len(resting) - len(checks)
    if more:
        checks.append(Check("machines", Level.WARNING, f"{more:,} more resting"))
    return checks


def _check(row: FailingMachine) -> Check:
    kind = "exec server" if row.pool == "exec" else "runner"
    words = f"the {kind} {row.machine} is resting"
    if row.only_tenant is not None:
        words += f" for the tenant {row.only_tenant}"
    words += f", because {row.service} jobs failed on it and succeeded elsewhere. Last error: {row.last_error}"
    advice = f"It returns when a trial job succeeds, or with: {ROTA} resume --machine {shlex.quote(row.machine)}"
    return Check("machines", Level.WARNING, words, advice)
