"""The workers that have stopped reporting, because they are frozen, killed or disconnected, and their jobs."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rota.formats.durations import duration
from rota.queue.fleet.liveness import STALE_S
from rota.queue.fleet.servers import ServerRow
from rota.queue.job import State
from rota.queue.monitor.advice import Advice, Remedy
from rota.queue.monitor.health import Check, Level

NAMED_MAX: Final = 3
"""The most workers that get a finding of their own, and the most queues or tasks that a finding names."""
_ADVICE: Final = "It is frozen, killed or disconnected. Restart it, or start another worker."


@dataclass(frozen=True, slots=True)
class SilentWorker:
    """A registered worker that is not live.

    Attributes:
        row: Its last report, whose running jobs are out of date.
        silent_s: The time since that report.
        held: The jobs whose leases it still has, by kind.
        lost: The jobs whose leases it has lost since that report, by their current state.
    """

    row: ServerRow
    silent_s: float
    held: Mapping[str, int] = field(default_factory=dict)
    lost: Mapping[State, int] = field(default_factory=dict)


def examine_silent(silent: Sequence[SilentWorker], servers: Sequence[ServerRow]) -> list[Check]:
    """Warns of the silent workers that hold jobs or that no other has replaced, and notes the rest."""
    takers = [server for server in servers if server.live and not server.draining]
    checks: list[Check] = []
    others = []
    for worker in sorted(silent, key=lambda one: -sum(one.held.values())):
        check = _finding(worker, takers)
        if check is not None and len(checks) < NAMED_MAX:
            checks.append(check)
        else:
            others.append(f"{worker.row.holder} ({worker.silent_s:.0f} s ago)")
    if others:
        advice = "They were killed or lost their connection. Their jobs are requeued when their leases expire."
        words = f"stopped reporting without shutting down: {', '.join(others)}"
        checks.append(Check("servers", Level.NOTE, words, advice))
    return checks


def _finding(worker: SilentWorker, takers: Sequence[ServerRow]) -> Check | None:
    if worker.row.draining:
        # A worker does not report while it waits for its last jobs.
        return None
    held = sum(worker.held.values())
    # Only a live worker deletes a stale row, so without this bound a fleet that was stopped would warn for ever.
    unserved = list(_unserved(worker.row, takers)) if held or worker.silent_s < STALE_S else []
    if not held and not unserved:
        return None
    words, remedies = f"{worker.row.holder} has not reported for {duration(worker.silent_s)}", []
    if held:
        jobs = "1 job until its lease expires" if held == 1 else f"{held:,} jobs until their leases expire"
        words += f"; it holds {jobs}"
        remedies.append(Remedy("running_jobs", worker=worker.row.holder))
    if unserved:
        words += f"; no live worker runs {', '.join(unserved[:NAMED_MAX])}"
    if len(unserved) > NAMED_MAX:
        words += f" and {len(unserved) - NAMED_MAX:,} more"
    level = Level.PROBLEM if held and unserved else Level.WARNING
    return Check("servers", level, words, Advice(_ADVICE, *remedies, note=_ADVICE))


def _unserved(silent: ServerRow, takers: Sequence[ServerRow]) -> Iterator[str]:
    """Yields the worker's queues that no other has, or else such tasks."""
    served = {queue for server in takers for queue in server.role.split(", ")}
    queues = set() if "all" in served else set(silent.role.split(", ")) - served - {"all"}
    if queues:
        yield from (f"the queue {queue}" for queue in sorted(queues))
    else:
        kinds = set(silent.kinds).difference(*(server.kinds for server in takers))
        yield from (f"the task {kind}" for kind in sorted(kinds))
