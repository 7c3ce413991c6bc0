"""Whether a job has relatives to show, and how many."""

import pytest

from rota.queue.admin.related import Related, RelatedGroup, RelatedJob
from rota.queue.job import State
from tests.unit.queue.stored_job import A

JOB = RelatedJob(A, "mail", State.DONE)
GROUP = RelatedGroup([JOB], {State.DONE: 30, State.FAILED: 2})


@pytest.mark.parametrize(
    ("relation", "jobs"),
    [
        ("parent", JOB),
        ("children", GROUP),
        ("joins", [RelatedGroup(), GROUP]),
        ("predecessors", GROUP),
        ("dependents", GROUP),
    ],
)
def test_any_one_relation_is_enough(relation, jobs):
    assert Related(**{relation: jobs})


def test_a_join_without_visible_jobs_is_no_relation():
    assert not Related()
    assert not Related(joins=[RelatedGroup(name="parts")])


def test_the_total_includes_the_jobs_that_are_not_listed():
    assert GROUP.total == 32
