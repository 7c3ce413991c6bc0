"""The check of `rota doctor` for backlogs that a limit holds for long. A short wait at a limit is normal."""

import math
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rota.formats.durations import duration
from rota.formats.hints import ROTA
from rota.queue.fleet.overrides import LimitOverride, workers_of
from rota.queue.fleet.servers import ServerRow
from rota.queue.limits import NO_LIMITS, Limits, Override, Rate
from rota.queue.monitor.advice import Advice, Remedy
from rota.queue.monitor.health import Check, Level
from rota.queue.monitor.keys import limit_command

LONG_WAIT_S: Final = 300.0
"""A wait at a limit is reported from this length on, whether it has passed or is still to come."""
NAMED_MAX: Final = 5
"""The most backlogs that get a finding of their own."""
NEARLY_USED: Final = 0.9
"""A limit that holds a backlog is not fully used at every moment: a job has just ended, or the window has moved."""


@dataclass(frozen=True, slots=True)
class Backlog:
    """The due jobs that are not paused and share a limit: those of a task, of one tenant in a task, or of a limit key.

    Attributes:
        due: Their number. Unless `exact`, there may be more.
        oldest_s: How long the oldest has waited.
        concurrency: How many of them may run at once.
        running: How many are running.
        run_s: How long one runs, or 0 if that is unknown.
        rate: How many of them may start in a window.
        started: How many have started in the current window, or None if that is unknown.
        chunk_size: How many of them share a call, which counts once against those limits.
    """

    due: int
    oldest_s: float
    kind: str | None = None
    tenant: str | None = None
    key: str | None = None
    exact: bool = True
    concurrency: int | None = None
    running: int = 0
    run_s: float = 0.0
    rate: Rate | None = None
    started: int | None = 0
    chunk_size: int = 1


@dataclass(frozen=True, slots=True)
class _Hold:
    """A limit that holds a backlog for long. `left_s` estimates the time until it lets the last job start."""

    limit: str
    left_s: float


def limits_in_effect(kind: str, servers: Sequence[ServerRow], overrides: Sequence[LimitOverride]) -> Limits:
    """Returns the limits that the live workers apply to a task. Without a worker, no limit holds its jobs."""
    workers = workers_of(kind, servers)
    if not workers:
        return NO_LIMITS
    values = workers[0].limits.get(kind, {})
    declared = Override.from_dict(values).applied_to(Limits(tenant=values.get("tenant")))
    for one in overrides:
        if one.kind == kind:
            return one.limits.applied_to(declared)
    return declared


def examine_limits(backlogs: Sequence[Backlog]) -> list[Check]:
    """Warns of the backlogs that a limit holds for long, the largest first."""
    checks = []
    for backlog in sorted(backlogs, key=lambda one: -one.due):
        if holds := list(_holds(backlog)):
            checks.append(Check("limits", Level.WARNING, _words(backlog, holds), _advice(backlog)))
    if len(checks) > NAMED_MAX:
        rest = Check("limits", Level.WARNING, f"limits hold {len(checks) - NAMED_MAX:,} more of such backlogs")
        return [*checks[:NAMED_MAX], rest]
    return checks


def _holds(backlog: Backlog) -> Iterator[_Hold]:
    calls = math.ceil(backlog.due / backlog.chunk_size)
    if rate := backlog.rate:
        # The current window may be about to end, so it does not count.
        left_s = (math.ceil(calls / rate.count) - 1) * rate.per_s
        if _holds_for_long(backlog, used=backlog.started, allowed=rate.count, left_s=left_s):
            yield _Hold(f"rate of {rate.count:,} per {rate.per_s:,.10g} s", left_s)
    if concurrency := backlog.concurrency:
        left_s = calls // concurrency * backlog.run_s
        if _holds_for_long(backlog, used=backlog.running, allowed=concurrency, left_s=left_s):
            yield _Hold(f"{_concurrency_name(backlog)} of {concurrency:,} at once", left_s)


def _holds_for_long(backlog: Backlog, *, used: int | None, allowed: int, left_s: float) -> bool:
    if used is None:
        return left_s >= LONG_WAIT_S
    if left_s >= LONG_WAIT_S:
        return used >= math.floor(allowed * NEARLY_USED)
    return backlog.oldest_s >= LONG_WAIT_S and used >= math.ceil(allowed * NEARLY_USED)


def _concurrency_name(backlog: Backlog) -> str:
    if backlog.key is not None:
        return "limit"
    return "fleet limit" if backlog.tenant is None else "tenant limit"


def _words(backlog: Backlog, holds: Sequence[_Hold]) -> str:
    subject = f"the task {backlog.kind}" if backlog.key is None else f"the key {backlog.key}"
    jobs = "1 due job" if backlog.due == 1 else f"{backlog.due:,} due jobs"
    if not backlog.exact:
        jobs = f"at least {jobs}"
    if backlog.tenant is not None:
        jobs += f" of the tenant {backlog.tenant}"
    words = f"{subject} has {jobs}, held by its {' and its '.join(hold.limit for hold in holds)}"
    words += f"; the oldest has waited {duration(backlog.oldest_s)}"
    left_s = max(hold.left_s for hold in holds)
    if left_s >= LONG_WAIT_S:
        words += f", and the last starts in {duration(left_s)} or more"
    return words


def _advice(backlog: Backlog) -> Advice:
    unless = "Unless this wait is intended, raise the limit"
    if backlog.key is not None:
        command = limit_command(backlog.key, "--concurrency N" if backlog.concurrency else "--rate N/TIME")
        return Advice(f"{unless}: {command}", Remedy("key", key=backlog.key), Remedy("key_limit", key=backlog.key))
    jobs = Remedy("due_jobs", kind=backlog.kind, tenant=backlog.tenant)
    if backlog.tenant is not None:
        note = "Unless this wait is intended, raise the task's tenant_limit in the code."
        return Advice(note, jobs, note=note)
    option = "--rate N/TIME" if backlog.rate else "--fleet-limit N"
    command = f"{ROTA} limit {shlex.quote(str(backlog.kind))} {option}"
    return Advice(f"{unless}: {command}", jobs, Remedy("limits", kind=backlog.kind))
