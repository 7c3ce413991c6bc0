"""A worker that has stopped reporting is a finding while it holds jobs or nothing has replaced it."""

from dataclasses import replace

import pytest

from rota.queue.fleet.liveness import STALE_S
from rota.queue.monitor.silent_workers import NAMED_MAX, SilentWorker, examine_silent
from tests.unit.queue.monitor.test_fleet_health import ONE, TWO

FROZEN = replace(TWO, role="video", live=False)
MAIL = replace(ONE, role="mail", kinds={"mail": 1})
HOLDS = "; it holds 3 jobs until their leases expire"
ALONE = "; no live worker runs the queue video"


@pytest.mark.parametrize(
    ("row", "held", "others", "level", "ending"),
    [
        (FROZEN, {"film": 3}, [], "problem", HOLDS + ALONE),
        (FROZEN, {"film": 3}, [MAIL], "problem", HOLDS + ALONE),
        (FROZEN, {"film": 3}, [replace(ONE, draining=True)], "problem", HOLDS + ALONE),
        (FROZEN, {"film": 3}, [ONE], "warning", HOLDS),
        (FROZEN, {"film": 1}, [replace(ONE, role="mail, video")], "warning", "1 job until its lease expires"),
        (FROZEN, {}, [MAIL], "warning", ALONE),
        (replace(FROZEN, role="all"), {}, [MAIL], "warning", "; no live worker runs the task film"),
        (replace(FROZEN, role="a, b, c, d"), {}, [], "warning", "the queue b, the queue c and 1 more"),
        (FROZEN, {}, [ONE], "note", "web-2:1:b (90 s ago)"),
        (replace(FROZEN, draining=True), {"film": 3}, [], "note", "web-2:1:b (90 s ago)"),
    ],
)
def test_the_level_depends_on_its_jobs_and_on_the_other_workers(row, held, others, level, ending):
    (check,) = examine_silent([SilentWorker(row, 90, held)], [row, *others])
    assert (check.level, check.words[-len(ending) :]) == (level, ending)


def test_a_stale_row_is_a_finding_only_while_it_holds_jobs():
    silent = [SilentWorker(FROZEN, STALE_S), SilentWorker(FROZEN, STALE_S, {"film": 1})]
    assert [check.level for check in examine_silent(silent, [FROZEN])] == ["problem", "note"]


def test_many_silent_workers_share_one_note():
    checks = examine_silent([SilentWorker(FROZEN, 90)] * 10, [FROZEN])
    assert [check.level for check in checks] == ["warning"] * NAMED_MAX + ["note"]
