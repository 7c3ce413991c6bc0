"""Formats a job's steps and its related jobs for `rota jobs show`."""

import dataclasses
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any
from uuid import UUID

from rich.text import Text

from rota.formats import vocabulary
from rota.formats.durations import measured
from rota.formats.text import visible
from rota.io import terminal
from rota.model.ids import JobId
from rota.queue.admin.details import StoredJson
from rota.queue.admin.io.inspector import JobInspector
from rota.queue.admin.related import COUNTED_MAX, JOBS_SHOWN, Related, RelatedGroup, RelatedJob
from rota.queue.admin.timeline import RESULT_CHARS_SHOWN, STEPS_SHOWN, Timeline, TimelineStep
from rota.queue.job import JobRow, State
from rota.queue.monitor.blockers import quoted
from rota.queue.monitor.waits import describe_waits
from rota.queue.payloads.codec import readable
from rota.queue.steps import POSTPONED, STEPS_MAX, StepState, StepType

STATE_STYLES = {
    "done": "green", "failed": "bold red", "timed out": "yellow", "waiting": "cyan", "retrying": "yellow",
    "cancelled": "yellow", "running": "cyan", "interrupted": "yellow",
}  # fmt: skip


async def read(inspector: JobInspector, row: JobRow, *, everything: bool, as_json: bool) -> tuple[Timeline, Related]:
    """Reads as much of a job's steps and related jobs as the command prints."""
    steps = await inspector.timeline(
        row, limit=STEPS_MAX if everything else STEPS_SHOWN, result_chars=None if as_json else RESULT_CHARS_SHOWN
    )
    return steps, await inspector.related(row, limit=COUNTED_MAX if everything else JOBS_SHOWN)


def print_steps(row: JobRow, timeline: Timeline) -> None:
    """Prints a table of the job's steps, and the signals and messages that it has not received."""
    if timeline.steps:
        terminal.out.print()
        terminal.print_table(
            ("#", "step", "type", "state", "started", "took", "details"),
            [
                (
                    str(step.number), step.name, step.type.value, _state(step, row), _start(step, row),
                    "" if step.took_s is None else measured(step.took_s), _details(step, row),
                )
                for step in timeline.steps
            ],
            right=("#", "took"), whole=("step",),
        )  # fmt: skip
    if len(timeline.steps) < timeline.total:
        terminal.out.print(f"{len(timeline.steps):,} of {timeline.total:,} steps; --all shows the rest.", style="dim")
    if timeline.signals:
        terminal.out.print()
        terminal.print_table(
            ("unreceived signal", "sent", "value"),
            [(one.name, terminal.between(one.ended_at, row.now), _value(one.result)) for one in timeline.signals],
        )
    if timeline.messages:
        terminal.out.print()
        terminal.print_table(
            ("unread message", "sent", "value"),
            [(one.name, terminal.between(one.sent_at, row.now), _value(one.value)) for one in timeline.messages],
        )
    if len(timeline.messages) < timeline.unread:
        terminal.out.print(
            f"{len(timeline.messages):,} of {timeline.unread:,} unread messages; --all shows the rest.", style="dim"
        )


def _state(step: TimelineStep, row: JobRow) -> Text:
    label = step.label(row.state)
    return Text(label, style=STATE_STYLES.get(label, ""))


def _start(step: TimelineStep, row: JobRow) -> str:
    if step.started_at is None:
        return ""
    return f"{step.started_at:%H:%M:%S}" if step.started_at.date() == row.now.date() else f"{step.started_at:%F %T}"


def _details(step: TimelineStep, row: JobRow) -> Text:
    due = None
    # Once the job has ended, nothing happens at a step's due time.
    if step.due_at is not None and row.finished_at is None:
        due = terminal.between(step.due_at, row.now) if step.due_at > row.now else "now"
    match step.type, step.state:
        case _ if step.abandoned:
            return Text("cancelled by the task")
        case _ if step.is_in_first_try:
            return Text("")
        case StepType.STEP, StepState.WAITING if step.error_class == POSTPONED:
            return terminal.plain(f"{f'continues {due}: ' if due else ''}{step.error}")
        case _, StepState.CANCELLED:
            return terminal.plain(step.error or "")
        case StepType.SPAWN, _:
            return Text(str(step.child_id or ""))
        case StepType.JOIN, _:
            noun = "job" if step.jobs == 1 else "jobs"
            ended = f"{step.jobs - step.jobs_open:,} of " if step.jobs_open else ""
            return Text(f"{ended}{step.jobs:,} {noun} ended")
        case StepType.SLEEP, _:
            return Text(f"ends {due}" if due else "")
        case StepType.WAIT | StepType.RECEIVE, _:
            return _wait_details(step, due)
        case StepType.STEP, StepState.WAITING | StepState.FAILED:
            return terminal.plain(f"try {step.tries} failed{f', next {due}' if due else ''}: {step.error}")
        case _:
            return Text.assemble(f"try {step.tries}: " if step.tries > 1 else "", _value(step.result))


def _wait_details(step: TimelineStep, due: str | None) -> Text:
    outcome = _value(step.result)
    if step.state is StepState.WAITING:
        outcome = Text("no timeout" if step.due_at is None else f"times out {due}" if due else "")
    rejected = f"{step.rejected:,} rejected: {step.error}" if step.rejected else ""
    return Text("; ").join(filter(None, (terminal.plain(step.topic or ""), outcome, terminal.plain(rejected))))


def _value(stored: StoredJson | None) -> Text:
    return Text() if stored is None else Text(visible(stored.text) + ("" if stored.complete else "…"))


def print_related(row: JobRow, related: Related) -> None:
    """Prints the job's relatives as a tree."""
    if not related:
        return
    # A join usually has the children, which are not listed twice.
    children = {job.id for job in related.children.jobs}
    branches = [] if related.parent is None else [(Text("parent"), [_job(related.parent, row)])]
    branches += [
        (Text.assemble(terminal.plain(title), f": {_counts(group)}"), list(_jobs(group, row, listed)))
        for title, group, listed in (
            ("runs after", related.predecessors, set()),
            ("children", related.children, set()),
            *((f"join {join.name}", join, children) for join in related.joins),
            ("awaited by", related.dependents, set()),
        )
        if group.jobs
    ]
    terminal.out.print()
    terminal.out.print("related jobs", style="bold")
    for (title, leaves), (fork, stem) in zip(branches, _forks(len(branches)), strict=True):
        _print_line(fork, title)
        for leaf, (twig, _) in zip(leaves, _forks(len(leaves)), strict=True):
            _print_line(stem + twig, leaf)


def _forks(count: int) -> list[tuple[str, str]]:
    """Returns the prefix of each entry of a tree's level, and that of the lines below the entry."""
    inner, last = (
        (("|- ", "|  "), ("`- ", "   ")) if terminal.out.options.ascii_only else (("├─ ", "│  "), ("└─ ", "   "))
    )
    return [last if number == count - 1 else inner for number in range(count)]


def _print_line(prefix: str, text: Text) -> None:
    line = Text.assemble((prefix, "dim"), text)
    line.truncate(terminal.out.width, overflow="ellipsis")
    terminal.out.print(line, soft_wrap=True)


def _counts(group: RelatedGroup) -> str:
    counts = ", ".join(f"{group.counts[state]:,} {vocabulary.label(state)}" for state in State if state in group.counts)
    return counts if group.exact else f"{counts}, and more"


def _jobs(group: RelatedGroup, row: JobRow, listed: set[JobId]) -> Iterator[Text]:
    jobs = [job for job in group.jobs if job.id not in listed]
    yield from (_job(job, row) for job in jobs)
    if jobs and group.total > len(group.jobs):
        yield Text(f"and {group.total - len(jobs):,} more", style="dim")


def _job(job: RelatedJob, row: JobRow) -> Text:
    label = job.kind if job.step is None else f"{job.kind} ({job.step})"
    if job.waits:
        state = Text.assemble(("waiting", "cyan"), " for ", terminal.plain(describe_waits(job.waits, row.now)))
    else:
        state = Text.assemble(terminal.state(job.state), "" if job.exists else ", deleted")
    if job.error is not None:
        state.append(": ").append_text(terminal.plain(quoted(job.error)))
    return Text("  ").join([Text(str(job.id)), terminal.plain(label), state])


def as_json(timeline: Timeline, related: Related) -> dict[str, Any]:
    """Returns the keys that steps and related jobs add to a job's JSON form."""
    return {
        "steps": plain(timeline.steps),
        "signals": plain(timeline.signals),
        "messages": plain(timeline.messages),
        "related": plain(related),
    }


def plain(value: Any) -> Any:
    """Converts steps, waits or related jobs to JSON values."""
    if isinstance(value, StoredJson):
        return readable(value.text, exact=True)
    if dataclasses.is_dataclass(value):
        fields = {field.name: plain(getattr(value, field.name)) for field in dataclasses.fields(value)}
        return fields | {"total": value.total} if isinstance(value, RelatedGroup) else fields
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [plain(item) for item in value]
    return value.isoformat() if isinstance(value, datetime) else str(value) if isinstance(value, UUID) else value
