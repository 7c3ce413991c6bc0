"""Formats a job's steps and its related jobs for `rota jobs show`."""

import dataclasses
from collections.abc import Container, Iterator, Sequence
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
from rota.queue.job import JobRow, State
from rota.queue.monitor.waits import describe_waits
from rota.queue.payloads.codec import readable
from rota.queue.steps import POSTPONED, STEPS_MAX, StepState, StepType
lazy from rota.queue.admin.io.inspector import JobInspector
lazy from rota.queue.admin.related import COUNTED_MAX, JOBS_SHOWN, Related, RelatedGroup, RelatedJob
lazy from rota.queue.admin.timeline import RESULT_CHARS_SHOWN, STEPS_SHOWN, Timeline, TimelineStep
lazy from rota.queue.monitor.blockers import quoted

STATE_STYLES = {
    "done": "green",
    "failed": "bold red",
    "timed out": "yellow",
    "waiting": "cyan",
    "retrying": "yellow",
    "cancelled": "yellow",
    "running": "cyan",
    "interrupted": "yellow",
}


async def read(inspector: JobInspector, row: JobRow, *, everything: bool, as_json: bool) -> tuple[Timeline, Related]:
    """Reads as much of a job's steps and related jobs as the command prints."""
    steps_max = STEPS_MAX if everything else STEPS_SHOWN
    jobs_max = COUNTED_MAX if everything else JOBS_SHOWN
    result_chars = None if as_json else RESULT_CHARS_SHOWN
    steps = await inspector.timeline(row, limit=steps_max, result_chars=result_chars)
    related = await inspector.related(row, limit=jobs_max)
    return steps, related


def print_steps(row: JobRow, timeline: Timeline) -> None:
    """Prints a table of the job's steps, and the signals and messages that it has not received."""
    if timeline.steps:
        terminal.out.print()
        terminal.print_table(
            ("#", "step", "type", "state", "started", "took", "details"),
            [_step_row(step, row) for step in timeline.steps],
            right=("#", "took"),
            whole=("step",),
        )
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
    if timeline.rejected.latest:
        terminal.out.print()
        terminal.print_table(
            ("rejected", "step", "sent", "value", "reason"),
            [
                (
                    f"{one.type} {one.name}",
                    one.step,
                    terminal.between(one.sent_at, row.now),
                    _value(one.value),
                    one.reason,
                )
                for one in timeline.rejected.latest
            ],
        )
    if timeline.rejected.omissions:
        terminal.out.print(timeline.rejected.omissions, style="dim")


def _step_row(step: TimelineStep, row: JobRow) -> Sequence[str | Text]:
    took = "" if step.took_s is None else measured(step.took_s)
    return str(step.number), step.name, step.type.value, _state(step, row), _start(step, row), took, _details(step, row)


def _state(step: TimelineStep, row: JobRow) -> Text:
    label = step.label(row.state)
    return Text(label, style=STATE_STYLES.get(label, ""))


def _start(step: TimelineStep, row: JobRow) -> str:
    if step.started_at is None:
        return ""
    if step.started_at.date() == row.now.date():
        return f"{step.started_at:%H:%M:%S}"
    return f"{step.started_at:%F %T}"


def _details(step: TimelineStep, row: JobRow) -> Text:
    """Returns the last column of a step's row. The first case that applies wins."""
    due = _due(step, row)
    match step.type, step.state:
        case _ if step.abandoned:
            return Text("cancelled by the task")
        case _ if step.is_in_first_try:
            return Text("")
        case StepType.STEP, StepState.WAITING if step.error_class == POSTPONED:
            continues = f"continues {due}: " if due else ""
            return terminal.plain(f"{continues}{step.error}")
        case _, StepState.CANCELLED:
            return terminal.plain(step.error or "")
        case StepType.SPAWN, _:
            return Text(str(step.child_id or ""))
        case StepType.JOIN, _:
            return _join_details(step)
        case StepType.SLEEP, _:
            ends = f"ends {due}" if due else ""
            return Text(ends)
        case StepType.WAIT | StepType.RECEIVE, _:
            return _wait_details(step, due)
        case StepType.STEP, StepState.WAITING | StepState.FAILED:
            next_try = f", next {due}" if due else ""
            return terminal.plain(f"try {step.tries} failed{next_try}: {step.error}")
        case _:
            tries = f"try {step.tries}: " if step.tries > 1 else ""
            return Text.assemble(tries, _value(step.result))


def _due(step: TimelineStep, row: JobRow) -> str | None:
    # Once the job has ended, nothing happens at a step's due time.
    if step.due_at is None or row.finished_at is not None:
        return None
    if step.due_at <= row.now:
        return "now"
    return terminal.between(step.due_at, row.now)


def _join_details(step: TimelineStep) -> Text:
    noun = "job" if step.jobs == 1 else "jobs"
    if step.jobs_open:
        return Text(f"{step.jobs - step.jobs_open:,} of {step.jobs:,} {noun} ended")
    return Text(f"{step.jobs:,} {noun} ended")


def _wait_details(step: TimelineStep, due: str | None) -> Text:
    parts = [terminal.plain(step.topic or "")]
    if step.state is not StepState.WAITING:
        parts.append(_value(step.result))
    elif step.due_at is None:
        parts.append(Text("no timeout"))
    elif due:
        parts.append(Text(f"times out {due}"))
    if step.rejected:
        parts.append(terminal.plain(f"{step.rejected:,} rejected: {step.error}"))
    return Text("; ").join(part for part in parts if part)


def _value(stored: StoredJson | None) -> Text:
    if stored is None:
        return Text()
    text = visible(stored.text)
    if not stored.complete:
        text += "…"
    return Text(text)


def print_related(row: JobRow, related: Related) -> None:
    """Prints the job's relatives as a tree."""
    if not related:
        return
    branches = _branches(row, related)
    terminal.out.print()
    terminal.out.print("related jobs", style="bold")
    for (title, leaves), (fork, stem) in zip(branches, _forks(len(branches)), strict=True):
        _print_line(fork, title)
        for leaf, (twig, _) in zip(leaves, _forks(len(leaves)), strict=True):
            _print_line(stem + twig, leaf)


def _branches(row: JobRow, related: Related) -> list[tuple[Text, list[Text]]]:
    """Returns the heading and the lines of each group of related jobs."""
    branches = []
    if related.parent is not None:
        branches.append((Text("parent"), [_job(related.parent, row)]))

    def add(title: str, group: RelatedGroup, *, already_listed: Container[JobId] = ()) -> None:
        if group.jobs:
            heading = Text.assemble(terminal.plain(title), f": {_counts(group)}")
            branches.append((heading, list(_jobs(group, row, already_listed))))

    add("runs after", related.predecessors)
    add("children", related.children)
    # A join usually has the children, which are not listed twice.
    children = {job.id for job in related.children.jobs}
    for join in related.joins:
        add(f"join {join.name}", join, already_listed=children)
    add("awaited by", related.dependents)
    return branches


def _forks(count: int) -> list[tuple[str, str]]:
    """Returns the prefix of each entry of a tree's level, and that of the lines below the entry."""
    if count == 0:
        return []
    if terminal.out.options.ascii_only:
        inner = ("|- ", "|  ")
        last = ("`- ", "   ")
    else:
        inner = ("├─ ", "│  ")
        last = ("└─ ", "   ")
    return [inner] * (count - 1) + [last]


def _print_line(prefix: str, text: Text) -> None:
    line = Text.assemble((prefix, "dim"), text)
    line.truncate(terminal.out.width, overflow="ellipsis")
    terminal.out.print(line, soft_wrap=True)


def _counts(group: RelatedGroup) -> str:
    counts = ", ".join(f"{group.counts[state]:,} {vocabulary.label(state)}" for state in State if state in group.counts)
    if not group.exact:
        counts += ", and more"
    return counts


def _jobs(group: RelatedGroup, row: JobRow, listed: Container[JobId]) -> Iterator[Text]:
    jobs = [job for job in group.jobs if job.id not in listed]
    yield from (_job(job, row) for job in jobs)
    if jobs and group.total > len(group.jobs):
        yield Text(f"and {group.total - len(jobs):,} more", style="dim")


def _job(job: RelatedJob, row: JobRow) -> Text:
    label = job.kind if job.step is None else f"{job.kind} ({job.step})"
    if job.waits:
        state = Text.assemble(("waiting", "cyan"), " for ", terminal.plain(describe_waits(job.waits, row.now)))
    else:
        deleted = "" if job.exists else ", deleted"
        state = Text.assemble(terminal.state(job.state), deleted)
    if job.error is not None:
        state.append(": ").append_text(terminal.plain(quoted(job.error)))
    return Text("  ").join([Text(str(job.id)), terminal.plain(label), state])


def as_json(timeline: Timeline, related: Related) -> dict[str, Any]:
    """Returns the keys that steps and related jobs add to a job's JSON form."""
    return {
        "steps": plain(timeline.steps),
        "signals": plain(timeline.signals),
        "messages": plain(timeline.messages),
        "rejected": plain(timeline.rejected),
        "related": plain(related),
    }


def plain(value: Any) -> Any:
    """Converts steps, waits or related jobs to JSON values."""
    if isinstance(value, StoredJson):
        return readable(value.text, exact=True)
    if dataclasses.is_dataclass(value):
        fields = {field.name: plain(getattr(value, field.name)) for field in dataclasses.fields(value)}
        if isinstance(value, RelatedGroup):
            fields["total"] = value.total
        return fields
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [plain(item) for item in value]
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, UUID):
        return str(value)
    return value
