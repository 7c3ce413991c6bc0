"""The network delays the reply to a claim until little or nothing of the lease is left."""

import pytest

from tests.faults.conftest import assert_no_internal_errors
from tests.faults.processes import ready, until, workers
from tests.faults.proxy import proxy
from tests.faults.records import START

pytestmark = pytest.mark.soak

PROGRAM = "tests.faults.everyday_program:app"
CLAIM_OF_TWO = b"UPDATE 2\0"


@pytest.mark.parametrize("left_s", [-1.0, 0.2], ids=["lease is over", "lease is nearly over"])
def test_a_late_claim_costs_no_try_leaks_no_slot_and_does_not_kill_the_worker(jobs, tmp_path, left_s):
    with (
        proxy(jobs.dsn) as network,
        workers(PROGRAM, tmp_path, dsn=network.dsn, ROTA_POLL_S="0.2") as team,
    ):
        worker = ready(team.start())
        for _ in range(3):
            network.stall_at_reply(CLAIM_OF_TWO)
            with jobs.conn.transaction():
                pair = [jobs.add("short_lease") for _ in range(2)]
            until(lambda: network.stalled, what="both slots are claimed at once")
            until(
                lambda job=pair[0]: (
                    (row := jobs[job]).lease_until and (row.lease_until - row.now).total_seconds() < left_s
                ),
                what="the lease runs down",
            )
            network.resume()
            until(lambda: not jobs.open() or not worker.is_running, what="the jobs end")
            assert worker.is_running, worker.tail()
            for job in pair:
                assert (jobs[job].state, jobs[job].tries) == ("done", 1), worker.tail()
                assert [step.epoch > 1 for step in jobs.steps(job, START)] == [True]
        assert len(worker.logged("given back unbegun")) >= 6
        assert_no_internal_errors(team)
