"""The checks of `rota doctor` for jobs that could wait for ever. `io/waits.py` reads their facts."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rota.formats.durations import duration
from rota.formats.hints import ROTA
from rota.formats.units import DAY_S
from rota.model.ids import JobId
from rota.queue.monitor.advice import Advice, Remedy
from rota.queue.monitor.cycles import Cycle, describe_cycle
from rota.queue.monitor.health import Check, Level
from rota.queue.monitor.waits import similar_name

ABOUT: Final = "waiting"
OLD_S: Final = 7 * DAY_S
"""A wait without a timeout is a note until it is this old, and then a warning. An approval may well take days."""
FINDINGS_MAX: Final = 10
"""The most findings that each check lists."""


@dataclass(frozen=True, slots=True)
class EndlessWaits:
    """The jobs of a kind that wait or sleep without an end. `job_id`, `name` and `waited_s` describe the oldest."""

    kind: str
    is_sleep: bool
    jobs: int
    job_id: JobId
    name: str
    waited_s: float
    is_message: bool = False


@dataclass(frozen=True, slots=True)
class StraySignals:
    """The jobs of a kind that wait for the signal `awaited` and have been sent `sent`. `job_id` is the oldest."""

    kind: str
    jobs: int
    job_id: JobId
    awaited: str
    sent: str


@dataclass(frozen=True, slots=True)
class UnservedJobs:
    """The due jobs of a kind that no live worker runs and that other jobs wait for. `waiter_id` is one of those."""

    kind: str
    jobs: int
    waiter_id: JobId


@dataclass(frozen=True, slots=True)
class WaitHealth:
    """The facts about the jobs that wait at a step or for other jobs.

    Attributes:
        jobs: Their number.
        missed: The oldest of those that are not due although an event that they wait for has happened.
        missed_count: The number of all such jobs.
        uncopied: The number of jobs to which the end of an awaited job was not passed on.
        repair: The SQL statement that passes it on.
        cycles: Jobs that wait for each other.
        stopped_after: If there were too many jobs, the number of those whose steps were examined.
    """

    jobs: int = 0
    endless: Sequence[EndlessWaits] = ()
    strays: Sequence[StraySignals] = ()
    unserved: Sequence[UnservedJobs] = ()
    missed: Sequence[JobId] = ()
    missed_count: int = 0
    uncopied: int = 0
    repair: str = ""
    cycles: Sequence[Cycle] = ()
    stopped_after: int | None = None


def examine_waits(health: WaitHealth) -> list[Check]:
    """Checks the waiting jobs. Without any, there is nothing to report."""
    checks: list[Check] = []
    for examine in (_missed, _cycles, _unserved, _strays, _endless):
        checks += _most_important(examine(health))
    if health.stopped_after is not None:
        checks.append(Check(ABOUT, Level.NOTE, f"only the oldest {health.stopped_after:,} waiting jobs were checked"))
    if health.jobs and not checks:
        return [Check(ABOUT, Level.OK, f"{_are(health.jobs)} waiting for a time, a timeout or other jobs")]
    return checks


def missing_grant(schema: str) -> Check:
    """Returns the finding for a role that may not read the tables of steps."""
    return Check(
        ABOUT,
        Level.NOTE,
        "this role cannot read the steps of jobs, so waiting jobs were not checked",
        f"Run: GRANT SELECT ON {schema}.steps, {schema}.dependencies TO this role",
    )


def _most_important(findings: Iterable[Check]) -> list[Check]:
    """Returns up to `FINDINGS_MAX` findings with the notes last, and one that counts the others."""
    checks = sorted(findings, key=lambda check: check.level is Level.NOTE)
    if len(checks) <= FINDINGS_MAX:
        return checks
    more = Check(ABOUT, checks[FINDINGS_MAX].level, f"and {len(checks) - FINDINGS_MAX:,} more such findings")
    return [*checks[:FINDINGS_MAX], more]


def _are(count: int, kind: str | None = None) -> str:
    """Formats the start of a finding: `1 job is`, `3 jobs of task mail are`."""
    of_kind = "" if kind is None else f" of task {kind}"
    if count == 1:
        return f"1 job{of_kind} is"
    return f"{count:,} jobs{of_kind} are"


def _missed(health: WaitHealth) -> Iterator[Check]:
    if health.missed:
        ids = health.missed[:FINDINGS_MAX]
        named = " ".join(map(str, ids))
        words = f"{_are(health.missed_count)} still waiting for an event that has happened"
        yield Check(ABOUT, Level.PROBLEM, words, Advice(f"Run: {ROTA} jobs retry {named}", Remedy("run_now", ids=ids)))
    if health.uncopied:
        yield Check(
            ABOUT,
            Level.PROBLEM,
            f"{_are(health.uncopied)} still waiting for jobs that have ended",
            f"Check that the triggers of Rota's tables are enabled. Then run, as their owner: {health.repair}",
        )


def _cycles(health: WaitHealth) -> Iterator[Check]:
    for cycle in health.cycles:
        level = Level.NOTE if cycle.may_end else Level.PROBLEM
        finding = f"jobs wait for each other, and {cycle.outlook}: {describe_cycle(cycle.jobs)}"
        yield Check(ABOUT, level, "; ".join([finding, *cycle.keys]), cycle.advice)


def _unserved(health: WaitHealth) -> Iterator[Check]:
    for one in health.unserved:
        yield Check(
            ABOUT,
            Level.WARNING,
            f"{_are(one.jobs, one.kind)} holding up other jobs, such as {one.waiter_id}, and no live worker runs "
            "that task",
            f"Start a worker for {one.kind}, or check the name in the spawn or enqueue call.",
        )


def _strays(health: WaitHealth) -> Iterator[Check]:
    for one in health.strays:
        words = f"{_are(one.jobs, one.kind)} waiting for signal {one.awaited}, but got {one.sent}"
        send = f"{ROTA} jobs signal {one.job_id} {shlex.quote(one.awaited)}"
        if similar_name(one.awaited, [one.sent]):
            level = Level.WARNING
            note = "Correct the name in the sender."
            text = f"{note} For the oldest job, run: {send}"
        else:
            level = Level.NOTE
            note = "A later wait may receive it."
            text = f"{note} If the name is wrong, run: {send}"
        yield Check(ABOUT, level, words, Advice(text, Remedy("job", id=one.job_id), note=note))


def _endless(health: WaitHealth) -> Iterator[Check]:
    for waits in health.endless:
        yield _endless_check(waits)


def _endless_check(waits: EndlessWaits) -> Check:
    level = Level.WARNING if waits.waited_s >= OLD_S else Level.NOTE
    jobs_are = _are(waits.jobs, waits.kind)
    oldest = f"{waits.job_id} has waited {duration(waits.waited_s)}"
    remedies = [Remedy("job", id=waits.job_id), Remedy("cancel", ids=[waits.job_id])]
    if waits.is_sleep:
        words = f"{jobs_are} sleeping without an end; {oldest} in step {waits.name}"
        return Check(ABOUT, level, words, Advice(f"To end it, run: {ROTA} jobs cancel {waits.job_id}", *remedies))

    if waits.is_message:
        event = "message"
        send = f"{ROTA} jobs send {waits.job_id} {shlex.quote(waits.name)} VALUE"
    else:
        event = "signal"
        send = f"{ROTA} jobs signal {waits.job_id} {shlex.quote(waits.name)}"
    words = f"{jobs_are} waiting for a {event} without a timeout; {oldest} for {waits.name}"
    otherwise = "or cancel the job. timeout_s limits a wait."
    advice = Advice(f"Send it with {send}, {otherwise}", *remedies, note=f"Send it from the job's page, {otherwise}")
    return Check(ABOUT, level, words, advice)
