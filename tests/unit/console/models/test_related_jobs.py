"""A job's related jobs as the nodes of its graph."""

from collections import Counter
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from uuid import UUID

from rota.console.models.related_jobs import nodes_of
from rota.queue.admin.related import Related, RelatedGroup, RelatedJob
from rota.queue.job import State
from rota.queue.monitor.waits import Waiting, WaitType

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


def titles(children):
    return [title for title, _ in drawn(children=children)[1]]


def test_up_to_six_jobs_are_drawn_singly():
    jobs = [job("encode") for _ in range(7)]
    assert (titles(group(*jobs[:6])), titles(group(*jobs))) == (["encode"] * 6, ["7 children"])


def test_a_large_group_keeps_three_unfinished_jobs_of_a_state_or_one_that_is_done():
    def of(state, number):
        return titles(group(*(job("encode", state) for _ in range(number)), queued=50))[1:]

    assert (of("failed", 3), of("failed", 4)) == (["encode"] * 3, ["4 children"])
    assert (of("done", 1), of("done", 2)) == (["encode"], ["2 children"])


def test_a_group_links_to_its_jobs_and_marks_a_count_that_is_a_lower_bound():
    _, _, (node,) = nodes_of(JOB, Related(children=replace(group(failed=1), exact=False)), is_waiting=False)
    assert (node.title, node.path, node.is_group) == ("1+ child", f"/jobs?parent={JOB.id}&state=failed", True)


def test_only_a_child_is_named_after_its_step_and_only_if_that_adds_something():
    related = drawn(children=group(job("encode", step="encode")), dependents=group(job("scan", step="first")))
    assert [title for title, _ in related[1]] == ["encode", "scan"]


def test_a_queued_job_that_waits_for_something_is_shown_as_waiting():
    parent = job("album", "queued", waits=[Waiting(WaitType.JOIN)])
    (before,), own, _ = nodes_of(JOB, Related(parent=parent), is_waiting=True)
    assert (before.note, own.note, own.is_current) == ("parent · waiting", "this job · waiting", True)
