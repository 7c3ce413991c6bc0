"""Finds the blockers that keep a queued job from running, and describes how to remove each.

Every blocker is reported, not only the first, because removing just one would not start the job.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final
lazy import difflib

from rota.formats import viewer_time
from rota.formats.durations import duration
from rota.formats.hints import ROTA, start_worker
from rota.formats.vocabulary import label
from rota.queue import unknown_arguments
from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.fleet.orphans import ADD_THE_TASK
from rota.queue.job import MESSAGE_KIND, JobRow
from rota.queue.monitor.advice import Advice, Remedy
from rota.queue.monitor.facts import Facts, FleetFacts, PauseFacts, TargetFacts, WorkerFacts, seconds_ago
from rota.queue.monitor.waits import awaited_key, due_at
from rota.settings import limit_variable

ERROR_MAX: Final = 300
"""The longest error that an explanation quotes, in characters. `rota jobs show` prints the whole error."""
KINDS_NAMED: Final = 5
"""The most kinds that a line names."""
SELF_CLEARING: Final = frozenset(
    {"server_limit", "concurrency", "fleet_limit", "tenant_limit", "rate", "turn", "cpus", "exec_share"}
)
"""The blockers that clear as other jobs end. With any other blocker, the start time cannot be estimated."""


@dataclass(frozen=True, slots=True)
class Blocker:
    """One reason why a job is not running, or a description of how it runs or ended.

    The attributes are the keys of an entry of `gates` in `rota jobs why --json`.

    Attributes:
        code: A stable identifier, for programs.
        words: The description.
        details: Further lines, shown below the description.
        opens: The command or action that removes the blocker.
    """

    code: str
    words: str
    details: Sequence[str] = ()
    opens: str | None = None


def blockers_of(facts: Facts) -> Iterator[Blocker]:
    """Yields every blocker of a queued job, except for those of `wait_blockers` and `key_blockers`."""
    job = facts.job
    if facts.unknown_since is not None:
        yield _unknown_argument(job, facts.unknown_since)
    elif job.run_after > job.now and facts.waiting is None and awaited_key(job) is None:
        yield _not_due(job)
    if job.place != "worker":
        yield Blocker("place", f"It is waiting for a runner ({job.place}); workers do not run such jobs.")
        return
    for pause in facts.pauses:
        yield paused(pause)
    if facts.target is not None:
        yield from _target_blockers(facts.target)
    if not facts.takers:
        yield _no_worker(facts)
        return
    if all(worker.draining for worker in facts.takers):
        yield Blocker(
            "draining",
            f"Every worker that runs task {job.kind} is shutting down.",
            opens="Start another worker, or wait until they have restarted.",
        )
    else:
        yield from _worker_blockers(facts)
    yield from _fleet_blockers(facts)
    if (chunk := facts.chunk) is not None:
        words = f"It waits for more jobs to share its call: {chunk.jobs:,} of {chunk.size:,} are due."
        yield Blocker("chunk", f"{words} The call starts in {duration(chunk.starts_in_s)} at the latest.")


def _target_blockers(target: TargetFacts) -> Iterator[Blocker]:
    page = Remedy("target", id=target.id)
    if target.probe_in_s is not None:
        when = f"in {duration(target.probe_in_s)}" if target.probe_in_s > 0 else "due"
        repair = "Repair the receiver."
        advice = Advice(f"{repair} To resume at once, run: {ROTA} webhooks enable {target.id}", page, note=repair)
        yield Blocker("webhook_backoff", f"Its webhook target is backing off; the next probe is {when}.", opens=advice)
    if target.rate_per_second is not None:
        words = f"Its webhook target gets at most {target.rate_per_second:g} requests a second."
        yield Blocker("webhook_rate", words, opens=Advice(f"{ROTA} webhooks change {target.id} --rate N", page))


def _worker_blockers(facts: Facts) -> Iterator[Blocker]:
    """Yields the limits of single workers: the kind's limit, the worker's concurrency, and its CPU and exec slots.

    Each limit is checked on the workers that have passed the previous one. If none has passed, it is checked on those
    that have failed, so that the next obstacle is reported too.
    """
    below_limit = [worker for worker in facts.takers if worker.free]
    if below_limit:
        workers = below_limit
    else:
        yield _workers_full(facts)
        workers = [worker for worker in facts.takers if not worker.draining]

    with_slot = [worker for worker in workers if not worker.lacks_concurrency(facts.job.kind)]
    if with_slot:
        workers = with_slot
    else:
        yield _concurrency_used_up(facts, workers)

    if below_limit:
        yield from _cpu_blockers(facts.job, workers)
        yield from _exec_blockers(facts, workers)


def _unknown_argument(job: JobRow, since: datetime) -> Blocker:
    until = future_time(job, since + timedelta(seconds=unknown_arguments.WAIT_S))
    return Blocker(
        "unknown_argument",
        "It has an unknown argument, and waits for a newer worker without using a try.",
        details=(f"Reason: {quoted(job.last_error or '')}", f"Unless one takes it, it fails at {until}."),
        opens=f"Deploy workers whose task has the argument, or cancel the job: {ROTA} jobs cancel {job.id}",
    )


def _not_due(job: JobRow) -> Blocker:
    run_now = f"{ROTA} jobs retry {job.id}"
    if due_at(job) is None:
        return Blocker("not_due", "It has no start time.", opens=run_now)
    due = future_time(job, job.run_after)
    if job.tries and job.last_error:
        words = f"It will be retried at {due}"
        if job.max_tries is not None:
            words += f"; {tries_left(job)}"
        return Blocker("retry", f"{words}.", details=(f"Last error: {quoted(job.last_error)}",), opens=run_now)
    # A run that has used no try has left its reason there.
    reason = (f"Reason: {quoted(job.last_error)}",) if job.last_error else ()
    return Blocker("not_due", f"It is scheduled for {due}.", details=reason, opens=run_now)


def future_time(job: JobRow, when: datetime) -> str:
    """Formats a time after the snapshot of a job: `2026-01-31 14:00:00 UTC, in 5 min`."""
    left_s = max(0.0, -seconds_ago(job, when))
    return f"{viewer_time.full(when)}, in {duration(left_s)}"


def paused(pause: PauseFacts) -> Blocker:
    """Returns the blocker for a pause."""
    if pause.scope == "all":
        subject = "Everything"
        option = "--all"
    else:
        subject = f"{label(pause.scope).capitalize()} {pause.name}"
        option = shlex.quote(pause.name)
        if pause.scope != "kind":
            option = f"--{pause.scope} {option}"

    words = f"{subject} was paused by {pause.paused_by} {duration(pause.paused_ago_s)} ago"
    if pause.opens_in_s is not None:
        words += f", for another {duration(pause.opens_in_s)}"
    if pause.note is not None:
        words += f": {pause.note.removesuffix('.')}"
    resume = Remedy("resume", scope=pause.scope, name=pause.name or None)
    return Blocker("paused", f"{words}.", opens=Advice(f"{ROTA} resume {option}", resume))


def _no_worker(facts: Facts) -> Blocker:
    kind = facts.job.kind
    queue = facts.job.queue
    if kind == MESSAGE_KIND:
        return Blocker("no_queue", f"It is a message, and waits for a kombu consumer of the queue {queue}.")
    if not facts.roles:
        return Blocker("no_server", "No worker is running.", opens=start_worker())

    closest = difflib.get_close_matches(kind, set(facts.kinds) - {kind}, n=1)
    suggestion = f" Did you mean {closest[0]}?" if closest else ""
    if queue is not None and facts.is_unknown:
        # A tenant sees the words, so only the advice may name another task.
        words = f"Workers of the queue {queue} are running, but none of them has task {kind}."
        return Blocker("no_queue", words, opens=ADD_THE_TASK + suggestion)
    if queue is not None:
        words = f"No live worker runs task {kind} in its queue {queue}."
        return Blocker("no_queue", words, opens=f"{ROTA} worker --queue {queue}")

    served_queues = ", ".join(sorted(set(facts.roles)))
    workers = f"Live workers: {len(facts.roles)}, for the queues: {served_queues}"
    if facts.is_unknown:
        advice = ADD_THE_TASK
    else:
        advice = (
            f"Start a worker that has this task and serves its queue ({limit_variable(kind)}=0 turns the task off)."
        )
    return Blocker("no_taker", f"No live worker runs task {kind}.{suggestion}", details=(workers,), opens=advice)


def _workers_full(facts: Facts) -> Blocker:
    kind = facts.job.kind
    if facts.fleet.override.worker:
        advice = _reset_advice(facts.job)
    else:
        raise_limit = f"Raise {limit_variable(kind)}, or add a worker for the task"
        advice = _or_move(raise_limit, facts, Remedy("limits", kind=kind))
    return Blocker(
        "server_limit",
        f"Task {kind} is at its concurrency limit on every worker that runs it:",
        details=[_worker_line(worker) for worker in facts.takers],
        opens=advice,
    )


def _concurrency_used_up(facts: Facts, workers: Sequence[WorkerFacts]) -> Blocker:
    priorities = [facts.job.priority, *(rival.top for rival in facts.rivals)]
    return Blocker(
        "concurrency",
        "Every worker that could start it has used up its concurrency, which its tasks share:",
        details=[_concurrency_line(worker) for worker in workers],
        opens=_or_move("Raise the workers' --concurrency, or add a worker", facts, above=priorities),
    )


def _concurrency_line(worker: WorkerFacts) -> str:
    slots = worker.facts.concurrency
    line = f"{worker.holder}   {slots:,} of {slots:,}"
    without_slot = sum(worker.sharing.values()) - slots
    if without_slot:
        line += f", and {without_slot:,} prefetched, waiting for a result, in reserve or just ended"
    return f"{line}: {largest_kinds(worker.sharing)}"


def largest_kinds(counts: Mapping[str, int]) -> str:
    """Formats numbers of jobs by kind, the largest first: `mail (12), export (8)`."""
    ranked = sorted(counts, key=lambda kind: (-counts[kind], kind))
    words = ", ".join(f"{kind} ({counts[kind]:,})" for kind in ranked[:KINDS_NAMED])
    rest = sum(counts[kind] for kind in ranked[KINDS_NAMED:])
    if rest:
        words += f", other tasks ({rest:,})"
    return words


def _or_move(words: str, facts: Facts, *remedies: Remedy, above: Sequence[int] = ()) -> Advice:
    """Adds the command that raises the job's priority. The console has no such action, and shows only the words."""
    move = _move_command(facts, above=above)
    text = words if move is None else f"{words}, or run: {move}"
    return Advice(text, *remedies, note=f"{words}.")


def _move_command(facts: Facts, *, above: Sequence[int] = ()) -> str | None:
    """Returns the command that moves the job ahead of its kind and of the priorities `above`, or None if none does."""
    priorities = list(above)
    if facts.ahead_top is not None:
        priorities.append(facts.ahead_top)
    if not priorities or max(priorities) >= PRIORITY_MAX:
        return None
    return f"{ROTA} jobs move {facts.job.id} --priority {max(priorities) + 1}"


def _worker_line(worker: WorkerFacts) -> str:
    if worker.draining:
        return f"{worker.holder}   is shutting down"
    words = f"{worker.holder}   {min(worker.running, worker.limit)} of {worker.limit}"
    if worker.running > worker.limit:
        words += f", and {worker.running - worker.limit} prefetched or just ended"
    if worker.oldest_s is not None and worker.progress_s is not None:
        oldest = "oldest" if worker.oldest_id is None else f"oldest {worker.oldest_id}"
        words += f"   {oldest} running for {duration(worker.oldest_s)}, last progress {duration(worker.progress_s)} ago"
        if worker.lease_left_s is not None and worker.lease_left_s < worker.progress_s:
            # More than half of its lease has passed without progress.
            words += f"   ← stalls in {duration(max(0.0, worker.lease_left_s))}"
    return words


def _cpu_blockers(job: JobRow, takers: Sequence[WorkerFacts]) -> Iterator[Blocker]:
    """Yields a blocker if the job needs a CPU slot on each of these workers, and none has a free one."""
    for worker in takers:
        needs_cpu = job.kind in worker.facts.cpu_kinds
        if not needs_cpu or worker.cpus_taken < worker.cpus_for(job.kind, job.priority):
            return
    details = []
    for worker in takers:
        details += _cpu_lines(job, worker)
    words = f'Task {job.kind} has limit="cpu", and none of its workers has a free CPU slot:'
    yield Blocker("cpus", words, details, opens="Wait for a free slot, or add workers or CPUs.")


def _cpu_lines(job: JobRow, worker: WorkerFacts) -> list[str]:
    in_use = f"{worker.holder}   {worker.cpus_taken} of {worker.facts.cpus} in use"
    reserved = worker.facts.cpus - worker.cpus_for(job.kind, job.priority)
    if reserved:
        in_use += f", {reserved} reserved for urgent jobs"
    jobs = [
        f"  {running.job_id} of task {running.kind} running for {duration(running.runs_s)}, "
        f"last progress {duration(running.progress_s)} ago"
        for running in worker.cpu_jobs
    ]
    return [in_use, *jobs]


def _exec_blockers(facts: Facts, takers: Sequence[WorkerFacts]) -> Iterator[Blocker]:
    """Yields a blocker if the job needs an exec server's slot on each of these workers, and none can get one."""
    kind = facts.job.kind
    shares = []
    for worker in takers:
        share = worker.share_of(kind)
        if share is None:
            return
        shares.append((worker, share))

    if not any(worker.facts.exec is not None and worker.facts.exec.connected for worker in takers):
        advice = "Start an exec server at one of the workers' exec_addresses. The workers log why they cannot connect."
        yield Blocker(
            "no_exec_server",
            f"Task {kind} needs exec servers, and none of its workers is connected to one.",
            details=[f"{worker.holder}   not connected" for worker in takers],
            opens=advice,
        )
    elif not any(share.share for _, share in shares):
        services: set[str] = set()
        for _, share in shares:
            services.update(share.services)
        yield Blocker(
            "no_service",
            f"No connected exec server offers the services that task {kind} needs: {', '.join(sorted(services))}.",
            opens=f"Declare them in an exec server's exec.toml. {ROTA} slots lists the services on offer.",
        )
    elif all(worker.shared(share) >= share.share for worker, share in shares):
        yield Blocker(
            "exec_share",
            f"Every worker that runs task {kind} has claimed its share of the exec servers' slots:",
            details=[f"{worker.holder}   {worker.shared(share)} of {share.share}" for worker, share in shares],
            opens=_or_move(f"Add slots or an exec server ({ROTA} slots shows what uses them)", facts),
        )


def _reset_advice(job: JobRow) -> str:
    note = "An operator has set it."
    text = f"{note} To return to the code's value: {ROTA} limit {shlex.quote(job.kind)} --reset"
    return Advice(text, Remedy("reset_limits", kind=job.kind), note=note)


def _fleet_blockers(facts: Facts) -> Iterator[Blocker]:
    """Yields the limits that apply across all workers."""
    job = facts.job
    fleet = facts.fleet
    if fleet.limit is not None and fleet.running >= fleet.limit:
        yield _fleet_limit_reached(facts)
    if fleet.tenant_limit is not None and job.tenant is not None and fleet.tenant_running >= fleet.tenant_limit:
        yield _tenant_limit_reached(job, fleet)
    if fleet.rate_count is not None and fleet.started >= fleet.rate_count:
        yield _rate_used_up(job, fleet)
    if fleet.tenants_waiting and facts.ahead:
        yield Blocker(
            "turn",
            f"Tenants take turns in task {job.kind}: {fleet.tenants_waiting} others have due jobs, and each starts "
            "one before this tenant starts its second.",
        )


def _fleet_limit_reached(facts: Facts) -> Blocker:
    job = facts.job
    fleet = facts.fleet
    if fleet.override.fleet:
        advice = _reset_advice(job)
    else:
        advice = f"Raise {limit_variable(job.kind, table='fleet_limits')}, or the task's fleet_limit in the code."
    return Blocker(
        "fleet_limit",
        f"Task {job.kind} is at its limit across all workers: {fleet.running} of {fleet.limit} running.",
        details=[_worker_line(worker) for worker in facts.takers if worker.running],
        opens=advice,
    )


def _tenant_limit_reached(job: JobRow, fleet: FleetFacts) -> Blocker:
    words = (
        f"Tenant {job.tenant} is at its limit in task {job.kind}: "
        f"{fleet.tenant_running} of {fleet.tenant_limit} running."
    )
    details = [
        f"{running.job_id} running for {duration(running.runs_s)} on {running.holder}, "
        f"last progress {duration(running.progress_s)} ago"
        for running in fleet.tenant_jobs
    ]
    return Blocker("tenant_limit", words, details, opens="Raise the task's tenant_limit in the code.")


def _rate_used_up(job: JobRow, fleet: FleetFacts) -> Blocker:
    words = (
        f"Task {job.kind} is at its rate limit of {fleet.rate_count} jobs per {duration(fleet.rate_s)}: "
        f"{fleet.started} started in that time"
    )
    if fleet.rate_opens_in_s is not None:
        words += f"; the next may start in {duration(fleet.rate_opens_in_s)}"
    advice = _reset_advice(job) if fleet.override.rate else "Raise the task's rate in the code."
    return Blocker("rate", f"{words}.", opens=advice)


def no_blocker(facts: Facts) -> Blocker:
    """Returns the entry that is shown for a queued job without blockers."""
    if facts.ahead:
        return Blocker("line", "Nothing blocks it except the jobs ahead of it.", opens=_move_command(facts))
    return Blocker("free", "Nothing blocks it: a worker with a free slot will claim it within a second.")


def tries_left(job: JobRow) -> str:
    """Formats how many tries remain for a job that has `max_tries`."""
    left = max(0, (job.max_tries or 0) - job.tries)
    return "1 try is left" if left == 1 else f"{left} tries are left"


def quoted(error: str) -> str:
    """Returns an error as one line of at most `ERROR_MAX` characters."""
    line = " ".join(error.split())
    if len(line) > ERROR_MAX:
        return line[: ERROR_MAX - 1] + "…"
    return line
