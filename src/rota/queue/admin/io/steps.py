"""Converts the rows of a job's timeline and of its related jobs, for `JobInspector`."""

import json
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import groupby
from typing import Any

from rota.model.ids import JobId
from rota.queue.admin.details import StoredJson
from rota.queue.admin.hidden_fields import JobMask
from rota.queue.admin.rejected import RejectedValue, RejectedValues
from rota.queue.admin.related import Related, RelatedGroup, RelatedJob
from rota.queue.admin.timeline import Timeline, TimelineStep, UnreadMessage
from rota.queue.job import State
from rota.queue.monitor.waits import Waiting
from rota.queue.steps import StepState, StepType


def timeline_from_rows(
    rows: Sequence[Any], messages: Sequence[Any], rejected: RejectedValues, *, result_chars: int, mask: JobMask
) -> Timeline:
    """Converts the rows of timeline.sql and unread_messages.sql. They have one more character of a longer value."""
    stored = partial(_stored, chars=result_chars, mask=mask)
    steps = []
    for row in rows:
        values = dict(row)
        del values["total"]
        values.update(type=StepType(row["type"]), state=StepState(row["state"]), result=stored(row["result"]))
        steps.append(TimelineStep(**values))
    return Timeline(
        [step for step in steps if step.number is not None],
        rows[0]["total"] if rows else 0,
        [step for step in steps if step.number is None],
        [UnreadMessage(row["name"], row["sent_at"], stored(row["value"])) for row in messages],
        messages[0]["total"] if messages else 0,
        rejected,
    )


def rejected_from_rows(rows: Sequence[Any], *, value_chars: int, mask: JobMask) -> RejectedValues:
    """Converts the rows of rejected_values.sql. They have one more character of a longer value."""
    if not rows:
        return RejectedValues()
    stored = partial(_stored, chars=value_chars, mask=mask)
    latest = [
        RejectedValue(row["type"], row["name"], row["step"], row["sent_at"], row["reason"], stored(row["value"]))
        for row in rows
    ]
    deleted = rows[0]["first_number"] - 1
    return RejectedValues(latest, rows[0]["number"] - deleted, deleted)


def _stored(text: str | None, *, chars: int, mask: JobMask) -> StoredJson | None:
    return None if text is None else StoredJson(mask.json(text[:chars]), len(text) <= chars)


def related_from_rows(rows: Sequence[Any], waits: Mapping[JobId, Sequence[Waiting]]) -> Related:
    """Converts the rows of related.sql."""
    groups: dict[str, list[RelatedGroup]] = {"parent": [], "child": [], "join": [], "after": [], "dependent": []}
    for (relation, name), members in groupby(rows, key=lambda row: (row["relation"], row["name"])):
        listed = list(members)
        counts = json.loads(listed[0]["counts"])
        jobs = [
            RelatedJob(
                row["id"],
                row["kind"],
                State(row["state"]),
                row["exists"],
                row["step"],
                waits.get(row["id"], ()),
                row["error"],
            )
            for row in listed
        ]
        by_state = {state: counts[state] for state in State if state in counts}
        groups[relation].append(RelatedGroup(jobs, by_state, listed[0]["exact"], name))
    parent, children, predecessors, dependents = (
        next(iter(groups[relation]), RelatedGroup()) for relation in ("parent", "child", "after", "dependent")
    )
    return Related(next(iter(parent.jobs), None), children, groups["join"], predecessors, dependents)
