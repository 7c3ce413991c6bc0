"""A whole deployment under load goes through a rolling restart, a partition and a failover.

The evidence is in files: producers write down each acknowledged commit, and handlers each step. Held jobs make sure
that every fault hits running work, however fast the machine is.
"""

import time

import pytest

from tests.faults.conftest import BUGS
from tests.faults.fleet import GATEWAYS, PRODUCERS, RUNNER, WORKERS, fleet
from tests.faults.records import Faults, faults_of
from tests.faults.replication import PRIMARY, STANDBY

pytestmark = pytest.mark.soak

GATEWAY_BUGS = ("a write of the gateway failed", "what a gateway does by the clock failed", "a claim failed")
FORWARDED = "forwarded"
"""Counts the packets between the gateways, which exchange nothing but forwarded ops."""
CANCEL_WAITS = """
    SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name LIKE 'rota%'
"""


@pytest.mark.timeout(900)
def test_no_job_is_lost_and_no_runs_overlap_in_a_restart_a_partition_and_a_failover(tmp_path, fast_place):
    with fleet(tmp_path / "fleet", database_place=fast_place) as site:
        site.network.count(FORWARDED, GATEWAYS)
        wait_for_service(site)
        for fault in (rolling_restart, partition, failover):
            began = time.monotonic()
            fault(site)
            wait_for_service(site)
            print(f"{fault.__name__}: {time.monotonic() - began:.1f} s")

        site.stop_producers()
        site.until(lambda: not site.database.sql("SELECT id FROM rota.open_jobs"), "every job ends")

        committed, runs = site.acknowledged() | set(site.held), site.runs()
        print(f"{len(committed)} jobs, {sum(map(len, runs.values()))} runs")
        assert committed - finished(runs) == set(), "these committed jobs never ran to their end"
        assert committed - set(site.database.sql("SELECT id FROM rota.jobs WHERE state = 'done'")) == set()
        assert faults_of(runs, Faults()) == []
        for program in site.started:
            assert [bug for bug in (*BUGS, *GATEWAY_BUGS) if bug in program.err] == [], program.errors


def rolling_restart(site):
    """Restarts each worker while it runs jobs, and each gateway while sessions run ops."""
    jobs = site.hold("held", "held_session")
    for host in WORKERS:
        interrupted = site.until(lambda host=host: site.running_on(host, jobs), f"{host} runs held jobs")
        old_pids = {step.pid for step in site.steps(host)}
        site.restart(host)
        site.wait_for_work(jobs)
        runs = site.runs()
        assert all(runs[job][-1].pid not in old_pids for job in interrupted)

    connections = runner_connections(site)
    for host in GATEWAYS:
        site.restart(host)
        site.wait_until_ready(RUNNER)
        site.wait_for_work(jobs)
    assert runner_connections(site) > connections
    site.release(*jobs)


def partition(site):
    """Cuts a worker host off until the others have taken over its jobs, and reconnects it while they run them."""
    jobs, (victim, *others) = site.hold("held", "held_session"), WORKERS
    site.network.isolate(victim)
    stranded = site.running_on(victim, jobs)
    assert stranded
    site.release(*set(jobs) - set(stranded))
    site.until(lambda: not site.running_on(victim, stranded), "other hosts take over")
    site.wait_for_work(stranded)
    assert set(stranded) <= site.runs(*others).keys()

    site.network.heal()
    wait_for_new_run(site, victim)
    site.wait_for_work(stranded)
    site.release(*stranded)


def failover(site):
    """The primary loses its standby, and then dies silently. The standby is promoted."""
    primary, standby = site.cluster.primary, site.cluster.standby
    long_lease = site.enqueue("held_long_lease")
    jobs = site.hold("held", "held_session")
    site.wait_for_work([long_lease])

    # From here on, the primary's commits are not replicated, so none may count. Cancelling a commit's wait for the
    # standby, as an operator might to "unblock" the database, makes PostgreSQL report it as a success.
    site.network.cut(PRIMARY, STANDBY)
    for _ in range(8):
        cancel_waiting_commits(site)

    site.network.isolate(PRIMARY)
    primary.crash()
    standby.promote()
    site.database = standby
    assert long_lease in standby.sql("SELECT id FROM rota.open_jobs WHERE state = 'leased'")

    query = site.enqueue("query")
    site.until(lambda: standby.sql("SELECT id FROM rota.ended_jobs WHERE id = %s", query), "a handler connects")
    assert standby.sql("SELECT last_error FROM rota.ended_jobs WHERE id = %s AND state <> 'done'", query) == []
    for host in WORKERS:
        wait_for_new_run(site, host)
    site.until(lambda: listeners(standby) >= {site.network.address(host) for host in (*WORKERS, *GATEWAYS)}, "LISTEN")
    site.wait_for_work([*jobs, long_lease])
    assert len(site.runs()[long_lease]) == 1, "a lease that outlasts the failover keeps its run"
    site.release(*jobs, long_lease)


def wait_for_service(site):
    """Waits until everything is ready, a new job of each producer has finished, and an op has been forwarded."""
    before, forwarded = site.acknowledged(), site.network.counted(FORWARDED)
    site.wait_until_ready(*WORKERS, *GATEWAYS, RUNNER)
    for name in PRODUCERS:
        site.until(lambda name=name: (site.acknowledged(name) - before) & finished(site.runs()), f"{name} jobs finish")
    site.until(lambda: site.network.counted(FORWARDED) > forwarded, "a gateway forwards an op")


def cancel_waiting_commits(site):
    """Waits until Rota's commits wait for the standby, and cancels them. It also returns if commits do not wait."""
    enough = len(site.acknowledged()) + 2 * len(PRODUCERS)
    site.until(lambda: site.database.sql(CANCEL_WAITS) or len(site.acknowledged()) > enough, "commits wait")
    time.sleep(0.1)


def wait_for_new_run(site, host):
    before = site.runs(host).keys()
    site.until(lambda: site.runs(host).keys() - before, f"{host} claims again")


def finished(runs):
    return {job for job, own in runs.items() if any(run.ended for run in own)}


def runner_connections(site):
    return len(site.database.sql("SELECT id FROM rota.runner_audit WHERE event = 'runner connected'"))


def listeners(server):
    return set(server.sql("SELECT host(client_addr) FROM pg_stat_activity WHERE application_name = 'rota wake-up'"))
