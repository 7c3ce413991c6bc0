"""The checks of `rota doctor` for workers and jobs: live workers, kinds without a worker, leases and pauses.

Like the database checks in `health`, these are pure functions of facts that `io/health.py` reads.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Final

from rota.formats.durations import duration
from rota.formats.hints import ROTA, start_worker
from rota.formats.vocabulary import label
from rota.queue.fleet.capacity_report import FEWER_CONNECTIONS
from rota.queue.fleet.orphans import advice_for, queues_of
from rota.queue.fleet.overrides import LimitOverride
from rota.queue.fleet.servers import OrphanKind, ServerRow
from rota.queue.monitor.advice import Advice
from rota.queue.monitor.health import Check, Level
from rota.queue.monitor.limit_health import Backlog, examine_limits
from rota.queue.monitor.silent_workers import SilentWorker, examine_silent
from rota.queue.pause import Pause

WORKERS_NAMED: Final = 3
"""The most workers that a finding names for one version, or for one value of a setting."""


@dataclass(frozen=True, slots=True)
class FailingTask:
    """A housekeeping task that keeps failing in `processes` processes, and the one in which it has failed longest."""

    task: str
    processes: int
    process: str
    failing_s: float
    error: str


@dataclass(frozen=True, slots=True)
class FleetHealth:
    """The facts about the workers and the jobs.

    Attributes:
        now: The time at which they were read.
        servers: The registered worker processes.
        orphans: The passes, and the kinds with due jobs, that no live worker runs.
        overdue: The number of expired leases that have not been recovered, by kind.
        due: The number of due jobs.
        pauses: The pauses in effect.
        last_tries: How many of the `overdue` leases expired on the job's last try, by kind.
        due_as_of: When the due jobs of a long queue were counted, or None if `due` is current.
        failing: The housekeeping tasks that keep failing in workers and gateways.
        overrides: The limits that operators have set in place of the code's.
        connections_allowed: The connection limit of the server, the database or the role.
        silent: Those of `servers` that are not live.
        backlogs: The largest backlogs that have a limit.
    """

    now: datetime
    servers: Sequence[ServerRow] = ()
    orphans: Sequence[OrphanKind] = ()
    overdue: Mapping[str, int] = field(default_factory=dict)
    due: int = 0
    pauses: Sequence[Pause] = ()
    last_tries: Mapping[str, int] = field(default_factory=dict)
    due_as_of: datetime | None = None
    failing: Sequence[FailingTask] = ()
    overrides: Sequence[LimitOverride] = ()
    connections_allowed: int = 100
    silent: Sequence[SilentWorker] = ()
    backlogs: Sequence[Backlog] = ()


def examine_fleet(fleet: FleetHealth) -> list[Check]:
    """Checks the workers and the jobs."""
    return [
        *_servers(fleet),
        *examine_silent(fleet.silent, fleet.servers),
        *_connections(fleet),
        *_orphans(fleet),
        *_leases(fleet),
        *_housekeeping(fleet),
        *_pauses(fleet),
        *examine_limits(fleet.backlogs),
        *_limits(fleet),
    ]


def _connections(fleet: FleetHealth) -> Iterator[Check]:
    allowed = fleet.connections_allowed
    needs = {one.holder: one.facts.connections for one in fleet.servers if one.live and one.facts.connections > allowed}
    if needs:
        finding = f"a worker can need {max(needs.values()):,} connections, but the database allows {allowed:,}"
        # Only a note, because the tasks may use no database at all.
        yield Check("servers", Level.NOTE, f"{finding}: {_some(sorted(needs))}", FEWER_CONNECTIONS)


def _servers(fleet: FleetHealth) -> Iterator[Check]:
    live = [server for server in fleet.servers if server.live]
    if not live:
        yield _no_worker(fleet)
        return
    yield Check("servers", Level.OK, f"{len(live)} live")
    yield from _settings(live)
    yield from _versions(live)


def _no_worker(fleet: FleetHealth) -> Check:
    level = Level.PROBLEM if fleet.due else Level.NOTE
    finding = f"no worker is running, and {fleet.due:,} jobs are due"
    if fleet.due_as_of is not None:
        finding += f" as of {duration((fleet.now - fleet.due_as_of).total_seconds())} ago"
    return Check("servers", level, finding, f"Start one: {start_worker()}")


def _versions(live: Sequence[ServerRow]) -> Iterator[Check]:
    versions = _groups(live, lambda server: server.version)
    if len(versions) > 1:
        shown = " | ".join(f"{version}: {_some(holders)}" for version, holders in sorted(versions.items()))
        advice = "Upgrade them to the same version, unless a rollout is in progress."
        yield Check("servers", Level.WARNING, f"workers run different versions of Rota: {shown}", advice)


def _settings(live: Sequence[ServerRow]) -> Iterator[Check]:
    names: set[str] = set()
    for server in live:
        names.update(server.settings)
    differences = []
    for name in sorted(names):
        table = name.partition(".")[0]  # A worker that leaves out `roles` also leaves out `roles.api`.
        compared = [server for server in live if {name, table}.isdisjoint(server.uncompared_settings)]
        values = _groups(compared, partial(_value_of, name))
        if len(values) > 1:
            shown = " and ".join(f"{value} on {_some(holders)}" for value, holders in sorted(values.items()))
            differences.append(f"{name} is {shown}")
    if differences:
        yield Check(
            "servers",
            Level.WARNING,
            f"workers have different settings: {'; '.join(differences)}",
            "Give all workers the same settings; only queues, concurrency, pool sizes, logs and metrics may differ.",
        )


def _value_of(name: str, server: ServerRow) -> str:
    return server.settings.get(name, "the default")


def _some(holders: Sequence[str]) -> str:
    """Names the first few workers, and counts the others."""
    named = ", ".join(holders[:WORKERS_NAMED])
    if len(holders) > WORKERS_NAMED:
        named += f" (and {len(holders) - WORKERS_NAMED:,} more)"
    return named


def _groups(servers: Sequence[ServerRow], key: Callable[[ServerRow], str]) -> dict[str, list[str]]:
    """Groups the workers' names by `key`."""
    groups: dict[str, list[str]] = {}
    for server in servers:
        groups.setdefault(key(server), []).append(server.holder)
    return groups


def _orphans(fleet: FleetHealth) -> Iterator[Check]:
    if not any(server.live for server in fleet.servers):
        # `_servers` has already reported that no worker is running.
        return
    for orphan in fleet.orphans:
        waits_s = (fleet.now - orphan.due_at).total_seconds()
        if orphan.queues:
            subject = "queue" if len(orphan.queues) == 1 else "queues"
            finding = f"workers of the {subject} {queues_of(orphan)} are running, but none has the task {orphan.kind}"
            yield Check("queues", Level.PROBLEM, f"{finding}; a job has waited {duration(waits_s)}", advice_for(orphan))
        else:
            subject = "schedule" if orphan.is_pass else "task"
            finding = f"no live worker runs the {subject} {orphan.kind}"
            if waits_s > 0:
                finding += f", and its oldest job has been due for {waits_s / 60:.0f} min"
            yield Check("kinds", Level.WARNING, finding, advice_for(orphan))
    if not fleet.orphans:
        yield Check("kinds", Level.OK, "every task with due jobs has a live worker")


def _leases(fleet: FleetHealth) -> Iterator[Check]:
    if fleet.last_tries:
        note = "Only a worker that runs a job's task can mark it as failed. Start one, or cancel the jobs"
        yield Check(
            "leases",
            Level.WARNING,
            f"leases expired on the last try, and no worker has failed these jobs: {_by_kind(fleet.last_tries)}",
            Advice(f"{note}: {ROTA} jobs cancel ID", note=f"{note}."),
        )
    others = Counter(fleet.overdue) - Counter(fleet.last_tries)
    if others:
        yield Check(
            "leases",
            Level.WARNING,
            f"leases have expired and were not recovered: {_by_kind(others)}",
            "Every worker recovers expired leases once a second. If this persists, no worker is running or can reach "
            "the database: check their logs.",
        )
    elif not fleet.last_tries:
        yield Check("leases", Level.OK, "none has expired")


def _by_kind(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{count:,} of {kind}" for kind, count in sorted(counts.items()))


def _housekeeping(fleet: FleetHealth) -> Iterator[Check]:
    for one in fleet.failing:
        processes = one.process
        if one.processes > 1:
            processes += f" and {one.processes - 1:,} more"
        yield Check(
            "housekeeping",
            Level.WARNING,
            f"{one.task} has been failing for {duration(one.failing_s)} in {processes}: {one.error}",
            "Fix the cause; that process's log has the details. This warning ends as soon as it succeeds again.",
        )


def _limits(fleet: FleetHealth) -> Iterator[Check]:
    for one in fleet.overrides:
        finding = f"task {one.kind} is limited to {one.words} by {one.set_by}, in place of the code's values"
        yield Check("limits", Level.NOTE, finding)


def _pauses(fleet: FleetHealth) -> Iterator[Check]:
    for pause in fleet.pauses:
        subject = "everything" if pause.scope == "all" else f"{label(pause.scope)} {pause.name}"
        until = "it is resumed" if pause.until is None else f"{pause.until:%Y-%m-%d %H:%M} UTC"
        finding = f"{subject} is paused by {pause.paused_by} until {until}"
        if pause.note is not None:
            finding += f": {pause.note}"
        yield Check("pauses", Level.NOTE, finding)
