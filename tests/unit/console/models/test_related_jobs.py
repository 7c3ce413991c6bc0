"""A job's related jobs as the nodes of its graph."""

from collections import Counter
from itertools import count
from types import SimpleNamespace
from uuid import UUID

from rota.console.models.related_jobs import nodes_of
from rota.queue.admin.related import Related, RelatedGroup, RelatedJob
from rota.queue.job import State

JOB = SimpleNamespace(id=UUID(int=0), kind="film", state=State.QUEUED)
IDS = count(1)


def job(kind, state="done", **values):
    return RelatedJob(UUID(int=next(IDS)), kind, State(state), **values)


def group(*jobs, **unlisted):
    counts = Counter(one.state for one in jobs) + Counter({State(state): more for state, more in unlisted.items()})
    return RelatedGroup(jobs, counts)


def drawn(**related):
    before, _, after = nodes_of(JOB, Related(**related), is_waiting=False)
    return [[(node.title, node.note) for node in nodes] for nodes in (before, after)]


def test_a_large_fan_out_is_grouped_by_state_and_its_few_failures_stay_single():
    children = group(job("encode", "failed", step="part-7"), job("encode", "leased", step="a"), leased=7, done=9991)
    assert drawn(children=children, joins=[children]) == [
        [],
        [("8 children", "running"), ("9,991 children", "done"), ("part-7 (encode)", "child · failed")],
    ]


def test_a_job_with_several_relations_is_drawn_once():
    parent, child, other = job("album", "queued"), job("encode"), job("scan")
    assert drawn(
        parent=parent, dependents=group(parent), children=group(child), joins=[group(child, other), group(other)]
    ) == [[("album", "parent · queued"), ("scan", "joined · done")], [("encode", "child · done")]]


def test_a_deleted_job_has_no_link():
    (node,), _, _ = nodes_of(JOB, Related(predecessors=group(job("scan", exists=False))), is_waiting=False)
    assert (node.path, node.note) == (None, "predecessor · done · deleted")
