"""A job's related jobs as the nodes of its graph."""

from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from rota.console.formats import path_with_query
from rota.console.job_graph import Node
from rota.model.ids import JobId
from rota.queue.admin.related import Related, RelatedGroup, RelatedJob
from rota.queue.job import JobRow, State

SINGLE_JOBS_MAX: Final = 6
"""A larger group is drawn as one node for each state."""
UNFINISHED_JOBS_MAX: Final = 3
"""In a larger group, the jobs of a state other than done keep their own nodes if they are this few."""


def nodes_of(job: JobRow, related: Related, *, is_waiting: bool) -> tuple[list[Node], Node, list[Node]]:
    """Returns the nodes that lead to a job, its own node, and the nodes that follow from it."""
    page = f"/jobs/{job.id}/related"
    before = [] if related.parent is None else [_single(related.parent, "parent")]
    before += _nodes(related.predecessors, "predecessor", "predecessors", lambda _: f"{page}#predecessors")
    before += _nodes(_joined(related), "joined", "joined jobs", lambda _: f"{page}#joins")
    after = _nodes(
        related.children,
        "child",
        "children",
        lambda state: path_with_query("/jobs", {"parent": job.id, "state": state}),
    )
    dependents = _without(related.dependents, [] if related.parent is None else [related.parent.id])
    after += _nodes(dependents, "dependent", "dependents", lambda _: f"{page}#dependents")
    return before, Node(job.kind, f"this job · {_word(job.state, is_waiting)}", job.state, is_current=True), after


def _joined(related: Related) -> RelatedGroup:
    """Returns the jobs of all joins, each once. The job's own children are left out, because they are drawn as such."""
    drawn = {child.id for child in related.children.jobs}
    jobs, counts = list[RelatedJob](), Counter[State]()
    for join in related.joins:
        drawn.update(one.id for one in join.jobs if one.step is not None)
        if (others := _without(join, drawn)).jobs:
            jobs += others.jobs
            counts.update(others.counts)
            drawn.update(one.id for one in others.jobs)
    return RelatedGroup(jobs, counts)


def _without(group: RelatedGroup, ids: Collection[JobId]) -> RelatedGroup:
    """Returns a group without the jobs that have a node already, such as a parent that also joins its child."""
    counts = Counter(group.counts) - Counter(one.state for one in group.jobs if one.id in ids)
    return replace(group, jobs=[one for one in group.jobs if one.id not in ids], counts=counts)


def _nodes(group: RelatedGroup, singular: str, plural: str, path_of: Callable[[State], str]) -> list[Node]:
    if group.total == len(group.jobs) <= SINGLE_JOBS_MAX:
        return [_single(one, singular) for one in group.jobs]
    nodes = []
    for state in State:
        count, listed = group.counts.get(state, 0), [one for one in group.jobs if one.state is state]
        if count == len(listed) <= (1 if state is State.DONE else UNFINISHED_JOBS_MAX):
            nodes += [_single(one, singular) for one in listed]
        elif count:
            title = f"{count:,}{'' if group.exact else '+'} {singular if count == 1 else plural}"
            nodes.append(Node(title, _word(state, False), state, path_of(state), is_group=True))
    return nodes


def _single(job: RelatedJob, relation: str) -> Node:
    title = f"{job.step} ({job.kind})" if relation == "child" and job.step not in (None, job.kind) else job.kind
    note = f"{relation} · {_word(job.state, bool(job.waits))}" + ("" if job.exists else " · deleted")
    return Node(title, note, job.state, f"/jobs/{job.id}" if job.exists else None)


def _word(state: State, is_waiting: bool) -> str:
    if is_waiting:
        return "waiting"
    return "running" if state is State.LEASED else state.value
