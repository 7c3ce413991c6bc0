"""A job's steps as the API returns them and the timeline draws them."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final
from uuid import UUID

from msgspec import Raw, Struct

from rota.console.models.jobs import raw_json
from rota.console.time_axis import Break, Period, time_axis
from rota.queue.admin.rejected import RejectedValues
from rota.queue.admin.timeline import Timeline, TimelineStep, UnreadMessage
from rota.queue.job import JobRow
from rota.queue.steps import StepState, StepType

BAR_WIDTH_MIN: Final = 0.8
"""The width of the shortest bar, in percent."""
TONES: Final = {
    "done": "success",
    "failed": "danger",
    "timed out": "warning",
    "waiting": "info",
    "retrying": "warning",
    "unfinished": "neutral",
    "abandoned": "neutral",
    "postponed": "info",
    "cancelled": "neutral",
    "running": "info",
    "interrupted": "warning",
}


class JobStep(Struct, frozen=True, kw_only=True):
    """A step, or with a null `number` a signal that no wait has received.

    `result` is null without the right to see payloads. It is also null if it is over 64 KiB, which sets
    `too_large`; it has its own URL. `due_at` is when a sleep ends, a wait times out or the next try starts.
    `child_id` is the job that a spawn added. A join has `jobs` jobs, of which `jobs_open` have not ended. A receive
    takes the messages named `topic`. For a wait or a receive, `tries` and `error` are about its rejected values.
    `abandoned` is set if the task has cancelled the call.
    """

    number: int | None
    name: str
    type: StepType
    state: StepState
    tries: int
    result: Raw
    too_large: bool
    error_class: str | None
    error: str | None
    started_at: datetime | None
    ended_at: datetime | None
    due_at: datetime | None
    child_id: UUID | None
    jobs: int
    jobs_open: int
    abandoned: bool
    topic: str | None


class JobMessage(Struct, frozen=True):
    """An unread message. `value` and `too_large` are like a step's `result` and `too_large`."""

    name: str
    sent_at: datetime
    value: Raw
    too_large: bool


class JobRejectedValue(Struct, frozen=True):
    """A `signal` or `message` that did not fit the type of `step`. `value` and `too_large` are like a message's."""

    type: str
    name: str
    step: str
    sent_at: datetime
    reason: str
    value: Raw
    too_large: bool


class JobRejectedValues(Struct, frozen=True):
    """The `latest` of a job's `kept` rejected values, newest first. `deleted` older ones have exceeded the limit."""

    latest: list[JobRejectedValue]
    kept: int
    deleted: int


class JobSteps(Struct, frozen=True):
    """A page of a job's `total` steps, in order. Pass `next` as `cursor` until it is null.

    `signals` are those that no wait has received, and `messages` the oldest of its `unread` messages.
    """

    steps: list[JobStep]
    signals: list[JobStep]
    total: int
    next: int | None
    contents_shown: bool
    now: datetime
    messages: list[JobMessage]
    unread: int
    rejected: JobRejectedValues


@dataclass(frozen=True, slots=True)
class Bar:
    """A row of the timeline. `x` and `width` are in percent, and `duration_s` is the time so far for a waiting step."""

    step: TimelineStep
    label: str
    tone: str
    x: float
    width: float
    duration_s: float
    may_wake: bool = False


@dataclass(frozen=True, slots=True)
class StepChart:
    """Steps on a common time axis."""

    bars: Sequence[Bar]
    breaks: Sequence[Break]
    start: datetime
    end: datetime


def job_step(step: TimelineStep) -> JobStep:
    """Converts a step for the API."""
    values: dict[str, Any] = {name: getattr(step, name, None) for name in JobStep.__struct_fields__}
    values.update(result=raw_json(step.result), too_large=step.result is not None and not step.result.complete)
    return JobStep(**values)


def job_message(message: UnreadMessage) -> JobMessage:
    """Converts an unread message for the API."""
    value = message.value
    return JobMessage(message.name, message.sent_at, raw_json(value), value is not None and not value.complete)


def job_rejected(rejected: RejectedValues) -> JobRejectedValues:
    """Converts rejected values for the API."""
    latest = []
    for one in rejected.latest:
        too_large = one.value is not None and not one.value.complete
        value = raw_json(one.value)
        latest.append(JobRejectedValue(one.type, one.name, one.step, one.sent_at, one.reason, value, too_large))
    return JobRejectedValues(latest, rejected.kept, rejected.deleted)


def step_chart(job: JobRow, steps: Sequence[TimelineStep]) -> StepChart | None:
    """Lays out steps of a job, or returns None if there are none."""
    if not steps:
        return None
    periods = [_period(step, until=job.finished_at or job.now) for step in steps]
    axis = time_axis(periods)
    bars = []
    for step, (start, end, _) in zip(steps, periods, strict=True):
        width = max(axis.x(end) - axis.x(start), BAR_WIDTH_MIN)
        x = min(axis.x(start), 100 - width)
        label = step.label(job.state)
        may_wake = step.type is StepType.SLEEP and label == "waiting" and (step.due_at or job.now) > job.now
        bars.append(Bar(step, label, TONES[label], x, width, (end - start).total_seconds(), may_wake))
    return StepChart(bars, axis.breaks, axis.times[0], axis.times[-1])


def page_links(page: Timeline, start: int, *, size: int, more: bool) -> dict[str, int]:
    """Returns the labels of the links from a page of steps to the others, each with the number of its first step."""
    links = {"First": 1, "← Earlier": max(1, min(start, page.total + 1) - size)} if start > 1 else {}
    if more:
        following = (page.steps[-1].number or 0) + 1
        links |= {"Later →": following, "Last": max(following, page.total - size + 1)}
    return links


def _period(step: TimelineStep, *, until: datetime) -> Period:
    end = until if step.state is StepState.WAITING else step.ended_at or until
    if step.abandoned:
        end = step.ended_at or step.started_at or end
    start = min(step.started_at or end, end)
    # A step with several tries has spent most of its time in backoff.
    return Period(
        start, end, busy=step.type is StepType.STEP and step.tries <= 1 and step.state is not StepState.WAITING
    )
