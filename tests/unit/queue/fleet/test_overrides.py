"""An operator's limits for a task, their description, and the workers that they affect."""

from types import SimpleNamespace

import pytest

from rota.queue.fleet.overrides import LimitOverride, describe, workers_of
from rota.queue.limits import Override, Rate
from tests.unit.queue.stored_job import NOW, at


def worker(started_s, *, live=True, draining=False, kind="mail"):
    return SimpleNamespace(started_at=at(started_s), live=live, draining=draining, kinds={kind: 1})


@pytest.mark.parametrize(
    ("limits", "words"),
    [
        (Override(), "no fleet limit or rate"),
        (Override(worker=2), "2 per worker"),
        (Override(fleet=5000), "5,000 at once"),
        (Override(rate=Rate(1000, 86400.0)), "1,000 per 86,400 s"),
    ],
)
def test_a_description_has_the_limits_that_are_set(limits, words):
    assert describe(limits) == words


def test_a_stored_override_is_described_with_all_its_limits():
    assert LimitOverride("mail", 2, 5, 100, 60.0, "ann", NOW, []).words == "2 per worker, 5 at once, 100 per 60 s"


def test_the_workers_of_a_task_are_those_that_take_its_jobs_newest_first():
    older, newer = worker(0), worker(10)
    others = [worker(20, live=False), worker(30, draining=True), worker(40, kind="report")]
    assert workers_of("mail", [older, *others, newer]) == [newer, older]
