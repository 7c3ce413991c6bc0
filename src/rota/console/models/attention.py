"""What needs attention: the findings at the top of the Overview, each with a link to the page where one acts on it."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from rota.console.formats import path_with_query
from rota.console.models.overview import KindCounts
from rota.formats import vocabulary
from rota.formats.durations import duration
from rota.queue.fleet.servers import OrphanKind
from rota.queue.monitor.health import Check, Level, has_findings
from rota.queue.monitor.overview import Failure
from rota.queue.monitor.webhook_health import TroubledTargets

FINDINGS_SHOWN: Final = 3
"""The most findings of one sort. One more line counts the rest."""
FAILING_WITHIN: Final = timedelta(minutes=5)
"""A kind is failing if one of its jobs has failed for good this recently."""


class Link(NamedTuple):
    """A link to a path within the console."""

    label: str
    path: str


_ALL_KINDS: Final = Link("Tasks", "/?all_kinds=true#kinds")
_CHECK_LINKS: Final = {
    "servers": Link("Workers", "/?all_workers=true#workers"),
    "leases": Link("Running jobs", "/jobs?state=running"),
    "keys": Link("Keys", "/keys"),
    "queues": Link("Workers", "/?all_workers=true#workers"),
    "schedules": Link("Schedules", "/periodic/schedules"),
    "waiting": Link("Suspended jobs", "/jobs?state=suspended"),
    **dict.fromkeys(("gateways", "runners", "organisations", "workspaces"), Link("Runners", "/runners")),
}
"""The page for each subject of `rota doctor`. The others are fixed outside the console, as their advice says."""
_REPLACED_CHECKS: Final = ("kinds", "webhooks")
"""Their facts are shown for each kind and target instead, also to tenants."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One line of the list. `error` is the text of a job's exception."""

    level: Level
    label: str
    words: str
    links: Sequence[Link] = ()
    advice: str | None = None
    error: str | None = None


@dataclass(frozen=True, slots=True)
class RecentFailures:
    """The number of recently failed jobs and the latest one of each kind. The numbers may be too low if `partial`."""

    jobs: Counter[str]
    latest: Mapping[str, Failure]
    partial: bool


def recent_failures(latest: Sequence[Failure], *, limit: int, now: datetime) -> RecentFailures:
    """Counts the recent ones among the `limit` latest failures, which are given newest first."""
    recent = [one for one in latest if now - one.finished_at <= FAILING_WITHIN]
    by_kind = {one.kind: one for one in reversed(recent)}
    return RecentFailures(Counter(one.kind for one in recent), by_kind, partial=len(recent) == limit)


def findings(
    kinds: Sequence[KindCounts],
    failures: RecentFailures,
    orphans: Sequence[OrphanKind],
    targets: TroubledTargets,
    checks: Sequence[Check],
) -> list[Finding]:
    """Lists the problems, and then the warnings. For a tenant's user, pass no `orphans` and no `checks`."""
    found = [*_checks(checks), *_without_worker(kinds, orphans), *_failing(kinds, failures), *_targets(targets)]
    return sorted(found, key=lambda one: one.level is not Level.PROBLEM)


def _checks(checks: Sequence[Check]) -> Iterator[Finding]:
    for check in checks:
        if has_findings([check]) and check.about not in _REPLACED_CHECKS:
            links = [_CHECK_LINKS[check.about]] if check.about in _CHECK_LINKS else []
            yield Finding(check.level, vocabulary.label(check.about), check.words, links, check.advice)


def _without_worker(kinds: Sequence[KindCounts], orphans: Sequence[OrphanKind]) -> Iterator[Finding]:
    # The check of the queues reports the jobs that name one.
    explained = {one.kind for one in orphans} - {one.kind for one in orphans if not one.queues}
    due = [row for row in kinds if row.no_worker and row.kind not in explained]
    due.sort(key=lambda row: -(row.jobs.oldest_waiting_s or 0))
    for row in due[:FINDINGS_SHOWN]:
        words = f"{row.kind} has {_count(row.jobs.waiting, 'due job')}, and no live worker runs it"
        words += f"; the oldest has waited {duration(row.jobs.oldest_waiting_s or 0)}"
        link = _link("Due jobs", "/jobs", kind=row.kind, state="queued", due=True)
        yield Finding(Level.PROBLEM, "no worker", words, [link])
    yield from _more(len(due), Level.PROBLEM, "no worker", "task", _ALL_KINDS)
    listed = {row.kind for row in due}
    tasks = [one.kind for one in orphans if one.is_pass and one.kind not in listed]
    for name in tasks[:FINDINGS_SHOWN]:
        link = _link("Schedule", "/periodic/task", name=name)
        yield Finding(Level.WARNING, "no worker", f"no live worker runs the schedule {name}", [link])
    yield from _more(len(tasks), Level.WARNING, "no worker", "schedule", Link("Schedules", "/periodic"))


def _failing(kinds: Sequence[KindCounts], failures: RecentFailures) -> Iterator[Finding]:
    retrying = Counter({row.kind: row.jobs.retrying for row in kinds})
    affected = (failures.jobs + retrying).most_common()
    for kind, _ in affected[:FINDINGS_SHOWN]:
        parts, links = [], []
        if failed := failures.jobs[kind]:
            within = duration(FAILING_WITHIN.total_seconds())
            parts.append(f"{'at least ' * failures.partial}{_count(failed, 'failed job')} in the last {within}")
            links.append(_link("Failed jobs", "/jobs", kind=kind, state="failed"))
        if retrying[kind]:
            parts.append(f"{_count(retrying[kind], 'job')} retrying")
            links.append(_link("Retrying jobs", "/jobs", kind=kind, state="retrying"))
        links.append(_link("Errors", "/errors", kind=kind))
        label, words = "failing" if failed else "retrying", f"{kind} has {' and '.join(parts)}"
        latest = failures.latest.get(kind)
        yield Finding(Level.WARNING, label, words, links, error=latest.error if latest else None)
    label = "failing" if any(kind in failures.jobs for kind, _ in affected[FINDINGS_SHOWN:]) else "retrying"
    yield from _more(len(affected), Level.WARNING, label, "task", _ALL_KINDS)


def _targets(troubled: TroubledTargets) -> Iterator[Finding]:
    for target in troubled.targets:
        yield Finding(Level.WARNING, "webhooks", target.words, [Link("Target", f"/webhooks/targets/{target.id}")])
    yield from _more(troubled.total, Level.WARNING, "webhooks", "target", Link("Webhooks", "/webhooks"))


def _more(total: int, level: Level, label: str, noun: str, link: Link) -> Iterator[Finding]:
    if total > FINDINGS_SHOWN:
        yield Finding(level, label, f"and {_count(total - FINDINGS_SHOWN, f'more {noun}')}", [link])


def _count(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def _link(label: str, path: str, /, **query: object) -> Link:
    return Link(label, path_with_query(path, query))
