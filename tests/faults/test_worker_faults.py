"""Workers that are killed, suspended, blocked and disconnected, one fault at a time.

The tests are short: leases last 2 seconds, and an idle worker polls five times a second.
"""

import signal
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random
from uuid import UUID

import psutil
import psycopg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from tests.faults.conftest import PROGRAM, assert_no_internal_errors
from tests.faults.jobs import Jobs
from tests.faults.processes import WAIT_S, WorkerProcess, Workers, alive, ready, until, workers
from tests.faults.proxy import Proxy, proxy
from tests.faults.records import END, MOVE, START, STOPPED, Faults, Pause
from tests.postgres_servers import Server

LEASE_S = 2.0  # as in tests/faults/troubles.py
STEP_S = 0.03  # as in tests/faults/troubles.py


def now_ns() -> int:
    return time.monotonic_ns()


# A worker that dies


def test_a_job_of_a_killed_worker_is_claimed_again_when_its_lease_expires(jobs: Jobs, team: Workers) -> None:
    """A replacement worker that has only the same host name neither speeds up the recovery nor delays it."""
    job = jobs.add("work", until="go")
    first = team.start()
    jobs.until_step(job, MOVE)
    lease_until = jobs[job].lease_until
    first.kill(machine=True)
    held = jobs[job]
    jobs.conn.execute("TRUNCATE rota.waiting")  # Recovery must not depend on this table.

    other = jobs.add("long_work", until="job is done")
    second = ready(team.start())
    jobs.set_flag("go")
    done = jobs.wait(job, "done")
    again = jobs.steps(job, START)
    assert [step.pid for step in again] == [first.pid, second.pid]
    assert (held.state, held.tries, held.leased_by) == ("leased", 1, held.leased_by)
    assert (done.tries, done.lease_epoch) == (2, 2)
    assert done.leased_by != held.leased_by
    assert lease_until <= held.lease_until < done.started_at
    assert done.last_error.startswith(f"The lease ran out: {held.leased_by}")
    jobs.set_flag("job is done")
    assert jobs.wait(other, "done").tries == 1
    jobs.check_runs()


@pytest.mark.soak
def test_the_jobs_of_a_dead_worker_occupy_no_slots(jobs: Jobs, team: Workers) -> None:
    """A concurrency limit counts only the jobs that run in the worker itself."""
    lost = [jobs.add("long_work", until="go") for _ in range(2)]
    first = team.start()
    for job in lost:
        jobs.until_step(job, START)
    first.kill(machine=True)
    waiting = [jobs.add("long_work", until="go") for _ in range(2)]
    team.start()
    for job in waiting:
        jobs.until_step(job, START)
    assert [jobs[job].state for job in lost] == ["leased"] * 2
    jobs.set_flag("go")
    jobs.conn.execute("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE id = ANY(%s)", (lost,))
    assert [jobs.wait(job, "done").tries for job in (*lost, *waiting)] == [2, 2, 1, 1]


@pytest.mark.soak
def test_a_job_that_kills_its_process_fails_after_its_tries(jobs: Jobs, team: Workers) -> None:
    """The try is counted at the claim, because the worker does not survive to count it afterwards."""
    job = jobs.add("deadly")
    team.start("--processes", "1")
    failed = jobs.wait(job, "failed")
    assert (failed.tries, failed.last_error) == (3, "The child process ended in the middle of the job (signal 9)")
    starts = jobs.steps(job, START)
    assert [step.epoch for step in starts] == [1, 2, 3]
    assert jobs.tries(job) == ["lost", "lost", "failed"]
    assert len({step.pid for step in starts}) == 3


@pytest.mark.soak
def test_no_job_is_lost_if_workers_die_around_their_first_claim(jobs: Jobs, team: Workers) -> None:
    """No job may fail without having run, either."""
    random = Random(26)
    added = [jobs.add("tiny") for _ in range(60)]
    for _ in range(8):
        worker = ready(team.start())
        give_up_at = time.monotonic() + random.uniform(0, 0.03)
        while time.monotonic() < give_up_at:
            pass
        worker.kill()
        added.extend(jobs.add("tiny") for _ in range(10))
    team.start()
    for job in added:
        row = jobs.wait(job, "done")
        assert row.tries <= 9
        assert jobs.steps(job, END)
    jobs.check_runs()


def add_and_lose_claim(jobs: Jobs, network: Proxy, kind: str = "work") -> UUID:
    """Enqueues a job whose claim commits, but whose reply never reaches the worker."""
    network.lose_reply(b"UPDATE 1\0")  # PostgreSQL's command tag for a claim of one job.
    job = jobs.add(kind, until="go")
    until(lambda: jobs[job].state == "leased", what="the job is claimed")
    return job


@pytest.mark.soak
def test_a_job_that_was_claimed_but_not_started_is_claimed_again(jobs: Jobs, team: Workers) -> None:
    """The claim has committed, and the worker dies before it gets the reply."""
    with proxy(jobs.dsn) as network:
        worker = ready(team.start(ROTA_DSN=network.dsn))
        job = add_and_lose_claim(jobs, network)
        worker.kill()
        jobs.set_flag("go")
        second = team.start()
        row = jobs.wait(job, "done")
        assert (row.tries, row.lease_epoch) == (2, 2)
        assert [step.pid for step in jobs.steps(job, START)] == [second.pid]


@pytest.mark.ci
def test_a_claim_whose_reply_was_lost_counts_no_try(jobs: Jobs, team: Workers) -> None:
    with proxy(jobs.dsn) as network:
        worker = ready(team.start(ROTA_DSN=network.dsn))
        job = add_and_lose_claim(jobs, network, "long_work")
        network.cut()
        jobs.set_flag("go")
        row = jobs.wait(job, "done")
        assert (row.tries, row.lease_epoch) == (1, 2)
        assert [step.epoch for step in jobs.steps(job, START)] == [2]
        assert worker.is_running


# A worker that is stopped by a signal


@pytest.mark.ci
def test_sigterm_lets_short_jobs_finish_and_releases_long_ones(jobs: Jobs, team: Workers) -> None:
    worker = ready(team.start(ROTA_STOP_GRACE_S="5"))
    short = jobs.add("long_work", until="short")
    long = jobs.add("long_work", until="long")
    thread = jobs.add("long_plain", until="long")
    for job in (short, long, thread):
        jobs.until_step(job, MOVE)
    before = {job: jobs[job] for job in (long, thread)}
    worker.signal(signal.SIGTERM)
    until(lambda: worker.logged("worker stops"), what="it logs that it is stopping")
    late = jobs.add("tiny")
    jobs.set_flag("short")
    assert worker.wait() == 0
    assert (jobs[short].state, jobs[short].tries) == ("done", 1)
    assert (jobs[late].state, jobs[late].lease_epoch) == ("queued", 0), "it claimed although it stops"
    for job, held in before.items():
        row = jobs[job]
        assert (row.state, row.tries, row.lease_epoch, row.last_error) == ("queued", 0, 1, None)
        assert row.run_after == held.run_after, "it lost its position in the queue"
        assert jobs.steps(job, STOPPED), "its handler was not told"

    jobs.set_flag("long")
    team.start()
    assert [jobs.wait(job, "done").tries for job in (long, thread, late)] == [1, 1, 1]
    jobs.check_runs()


@pytest.mark.ci
def test_only_the_jobs_of_a_claim_that_returns_after_sigterm_are_given_back(jobs: Jobs, team: Workers) -> None:
    worker = ready(team.start(ROTA_CONCURRENCY="5"))  # All kinds share one claim statement.
    running = jobs.add("long_work", until="go")  # Leases cannot be renewed while the table is locked.
    jobs.until_step(running, MOVE)
    late = jobs.add("long_work", delay_s=0.3)
    with psycopg.connect(jobs.dsn) as other:
        other.execute("LOCK TABLE rota.open_jobs IN SHARE MODE")  # Polls succeed, but a claim blocks.
        waits = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~* 'claims.*kind'"
        until(lambda: jobs.conn.execute(waits).fetchone() == (1,), what="a claim waits", every_s=0.005)
        worker.signal(signal.SIGTERM)
        drains = "SELECT FROM rota.servers WHERE draining"
        until(lambda: jobs.conn.execute(drains).fetchone() is not None, what="it has received the signal")
    row = until(lambda: (row := jobs[late]).lease_epoch == 1 and row.state == "queued" and row, what="it is given back")
    assert row.tries == 0
    moves = len(jobs.steps(running, MOVE))
    jobs.until_step(running, MOVE, count=moves + 5)
    jobs.set_flag("go")
    assert worker.wait() == 0
    assert (jobs[running].state, jobs[running].tries) == ("done", 1)
    assert jobs.steps(late) == []


@pytest.mark.ci
def test_a_job_whose_thread_ignores_shutdown_restarts_only_after_the_old_worker_stops(
    jobs: Jobs, team: Workers
) -> None:
    worker = team.start(ROTA_STOP_GRACE_S="0.2")
    job = jobs.add("endless")
    jobs.until_step(job, MOVE)
    worker.signal(signal.SIGTERM)
    other = ready(team.start())
    assert worker.wait() in (0, 70)  # It may have to force its exit.
    again = jobs.until_step(job, START, pid=other.pid)
    assert again.at_ns > jobs.steps(job, pid=worker.pid)[-1].at_ns
    assert jobs[job].tries == 1
    jobs.check_runs()


@pytest.mark.soak
def test_jobs_interrupted_by_sigkill_during_shutdown_run_again(jobs: Jobs, team: Workers) -> None:
    """Claiming stops at SIGTERM. The unfinished jobs run again when their leases expire."""
    worker = ready(team.start())
    held = [jobs.add("work", until="go") for _ in range(2)]
    for job in held:
        jobs.until_step(job, MOVE)
    worker.signal(signal.SIGTERM)
    until(lambda: worker.logged("worker stops"), what="it logs that it is stopping")
    late = jobs.add("work", until="go")
    for job in held:
        jobs.until_step(job, MOVE, count=len(jobs.steps(job, MOVE)) + 5)  # They keep running and keep their leases.
    assert jobs[late].state == "queued"
    worker.kill()
    team.start()
    jobs.set_flag("go")
    assert [jobs.wait(job, "done").tries for job in (*held, late)] == [2, 2, 1]
    jobs.check_runs()


@pytest.mark.ci
def test_a_second_sigterm_releases_jobs_immediately(jobs: Jobs, team: Workers) -> None:
    """No job is lost or run twice at once."""
    worker = ready(team.start(ROTA_STOP_GRACE_S="600", ROTA_LIMIT_LONG_WORK="3"))
    held = [jobs.add("long_work", until="go") for _ in range(3)]
    for job in held:
        jobs.until_step(job, MOVE)
    worker.signal(signal.SIGTERM)
    until(lambda: worker.logged("worker stops"), what="it logs that it is stopping")
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
    assert [(jobs[job].state, jobs[job].tries) for job in held] == [("queued", 0)] * 3
    jobs.set_flag("go")
    team.start()
    assert [jobs.wait(job, "done").tries for job in held] == [1, 1, 1]
    jobs.check_runs()


# Several processes


def children_of(worker: WorkerProcess) -> list[psutil.Process]:
    return psutil.Process(worker.pid).children(recursive=True)


@pytest.mark.ci
def test_no_child_outlives_a_killed_parent(jobs: Jobs, team: Workers) -> None:
    held = [jobs.add("long_work", until="go") for _ in range(4)]
    parent = team.start("--processes", "2", ROTA_STOP_GRACE_S="0.5")
    for job in held:
        jobs.until_step(job, MOVE)
    children = children_of(parent)
    assert {child.pid for child in children} > {jobs.steps(job)[0].pid for job in held}
    parent.kill()
    _, left = psutil.wait_procs(children, timeout=WAIT_S)
    assert left == []
    assert [(jobs[job].state, jobs[job].tries) for job in held] == [("queued", 0)] * 4


@pytest.mark.soak
def test_a_child_that_dies_is_started_again(jobs: Jobs, team: Workers) -> None:
    parent = team.start("--processes", "2", ROTA_LIMIT_WORK="1")
    first = [jobs.add("work", until="go") for _ in range(2)]
    for job in first:
        jobs.until_step(job, START)
    before = {child.pid for child in children_of(parent)}
    killed = jobs.steps(first[0])[0].pid
    psutil.Process(killed).kill()
    again = jobs.until_step(first[0], START, count=2)
    assert again.pid not in before
    jobs.set_flag("go")
    assert [jobs.wait(job, "done").tries for job in first] == [2, 1]
    parent.signal(signal.SIGTERM)
    assert parent.wait() == 0


# Jobs that stall or do not stop


@pytest.mark.ci
def test_a_job_without_progress_is_stopped_before_its_lease_ends(jobs: Jobs, team: Workers) -> None:
    """A try is counted. The process and its other jobs keep running."""
    worker = team.start()
    other = jobs.add("long_work", until="go")
    job = jobs.add("idler")
    failed = jobs.wait(job, "failed")
    assert (failed.tries, failed.last_error) == (
        2,
        f"The job made no progress for the lease time ({LEASE_S:g} s); its worker stopped it",
    )
    assert len(jobs.steps(job, START)) == len(jobs.steps(job, STOPPED)) == 2
    assert "lost" not in jobs.tries(job), "a lease ran out before its job was stopped"
    jobs.set_flag("go")
    assert jobs.wait(other, "done").tries == 1
    assert worker.is_running


@pytest.mark.ci
def test_a_coroutine_that_swallows_cancellation_stops_running_when_its_lease_expires(jobs: Jobs, team: Workers) -> None:
    worker = team.start()
    other = jobs.add("long_work", until="go")
    job = jobs.add("stubborn")
    jobs.until_step(job, START)
    failed = jobs.wait(job, "failed")
    assert "made no progress" in failed.last_error or failed.last_error == "The lease ran out on the last try"
    steps = jobs.steps(job)
    lease_ends_ns = steps[0].at_ns + int(LEASE_S * 1e9)
    assert steps[-1].at_ns <= lease_ends_ns + 50e6
    moves = len(jobs.steps(other, MOVE))
    jobs.until_step(other, MOVE, count=moves + 10)
    assert jobs.steps(job) == steps
    assert worker.is_running
    jobs.set_flag("go")
    assert jobs.wait(other, "done").tries == 1


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["blocker", "deaf"])
def test_an_unstoppable_job_makes_its_process_exit(jobs: Jobs, team: Workers, kind: str) -> None:
    """The process exits before the lease expires. Its other jobs are given back without a try and run elsewhere."""
    worker = ready(team.start(FAULTS_DRAIN_S="0", FAULTS_MARGIN_S="5"))
    others = [jobs.add(other, until="go") for other in ("long_work", "long_work", "long_plain", "long_plain")]
    for other in others:
        jobs.until_step(other, MOVE)
    job = jobs.add(kind)
    jobs.until_step(job, START)
    leased_until = jobs[job].lease_until
    # If the machine is too busy for the worker to exit in time, the watchdog kills it.
    assert worker.wait() in (70, -signal.SIGKILL)
    assert (jobs[job].state, jobs[job].tries) == ("failed", 1)
    assert kind == "deaf" or jobs[job].finished_at < leased_until  # The lease of a thread is kept.
    assert "made no progress" in jobs[job].last_error
    assert jobs.tries(job) == ["fenced"]
    assert [jobs.tries(other) for other in others] == [["given_back"]] * 4
    assert [(jobs[other].state, jobs[other].tries) for other in others] == [("queued", 0)] * 4
    assert worker.logged("could not be stopped")
    team.start()
    jobs.set_flag("go")
    assert [jobs.wait(other, "done").tries for other in others] == [1] * 4
    jobs.check_runs()


# A suspended worker


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["work", "plain"])
def test_a_worker_suspended_for_longer_than_its_lease_takes_no_further_step(
    jobs: Jobs, team: Workers, kind: str
) -> None:
    # A worker also exits if its event loop is slow to stop the job, as it can be on a busy machine.
    first = team.start(FAULTS_LOOP_BLOCKED_S="30")
    job = jobs.add(kind, until="go")
    jobs.until_step(job, MOVE)
    pause_ns = now_ns()
    first.stop()
    second = team.start()
    jobs.until_step(job, MOVE, pid=second.pid)
    before = len(jobs.steps(job, MOVE, pid=first.pid))
    paused = Pause(first.pid, pause_ns, now_ns())
    first.resume()
    if kind == "work":
        until(lambda: jobs.steps(job, STOPPED, pid=first.pid), what="its handler is stopped")
        until(lambda: first.logged("lost its lease") or first.logged("not written"), what="it logs why")
        assert first.is_running
    else:
        until(lambda: jobs.steps(job, STOPPED, pid=first.pid) or not first.is_running, what="its thread ends")
    jobs.until_step(job, MOVE, pid=second.pid, count=len(jobs.steps(job, MOVE, pid=second.pid)) + 5)
    assert len(jobs.steps(job, MOVE, pid=first.pid)) <= before + 1  # One step may have been in progress.
    jobs.set_flag("go")
    done = jobs.wait(job, "done")
    assert (done.tries, done.result) == (2, f"by {second.pid}")
    jobs.check_runs(Faults(pauses=[paused]))
    if kind == "work":
        stopped = "SELECT FROM rota.tries WHERE job_id = %s AND stopped_at IS NOT NULL"
        until(lambda: jobs.conn.execute(stopped, (job,)).fetchone() is not None, what="it reports when it stopped")
        assert jobs.overlap_s() == 0, "what it did, it did before its lease was over"


@pytest.mark.ci
def test_a_child_process_enforces_its_deadline_while_its_worker_is_suspended(jobs: Jobs, team: Workers) -> None:
    """The child is not suspended with its worker, so it has to kill itself."""
    both = [ready(team.start()), ready(team.start())]
    for idle in both:
        # On a busy machine, starting a child may take as long as this lease, so give each worker a warm one.
        idle.stop()
        jobs.wait(jobs.add("long_in_child", seconds=0), "done")
        idle.resume()
    job = jobs.add("in_child", until="go")
    child = jobs.until_step(job, MOVE, count=int(1.5 * LEASE_S / STEP_S)).pid
    assert jobs[job].tries == 1, "the child is told of each extension of its lease"
    first, second = sorted(both, key=lambda worker: worker.pid != psutil.Process(child).parent().ppid())
    first.stop()
    until(lambda: len(jobs.steps(job, START)) == 2, what="the job is taken again")
    other = next(step.pid for step in jobs.steps(job, START) if step.pid != child)
    first.resume()
    until(lambda: not alive(child), what="the first child has ended")
    stopped = "SELECT FROM rota.tries WHERE job_id = %s AND stopped_at IS NOT NULL"
    until(lambda: jobs.conn.execute(stopped, (job,)).fetchone() is not None, what="its worker reports when it stopped")
    jobs.set_flag("go")
    done = jobs.wait(job, "done")
    assert (done.tries, done.result) == (2, f"by {other}")
    assert jobs.tries(job) == ["lost", "done"]
    assert jobs.overlap_s() == 0
    assert first.is_running and second.is_running
    jobs.check_runs()


@pytest.mark.ci
def test_a_cancellation_does_not_wait_for_an_unresponsive_worker(jobs: Jobs, team: Workers) -> None:
    """Cancelling never extends the lease, and the job ends when the lease does at the latest."""
    silent = team.start()
    job = jobs.add("work")
    jobs.until_step(job, MOVE)
    silent.stop()
    other = ready(team.start())
    lease_until = jobs[job].lease_until
    for _ in range(3):
        jobs.cancel(job)
        assert jobs[job].lease_until in (lease_until, None)
    jobs.wait(job, "cancelled")
    moves = jobs.steps(job, MOVE)
    silent.resume()
    jobs.until_step(job, STOPPED)
    assert jobs.steps(job, MOVE)[: len(moves) + 1] == jobs.steps(job, MOVE)
    assert jobs[job].state == "cancelled"
    assert jobs.steps(job, START, pid=other.pid) == []


# A network that fails


@pytest.mark.ci
def test_the_jobs_of_a_disconnected_worker_move_and_it_recovers(jobs: Jobs, team: Workers) -> None:
    """It stops its jobs in time, another worker claims them, and it works again when the network is back."""
    with proxy(jobs.dsn) as network:
        cut_off = team.start(ROTA_DSN=network.dsn, FAULTS_TIMEOUT_S="1")
        held = [jobs.add("work", until="go"), jobs.add("plain", until="go")]
        for job in held:
            jobs.until_step(job, MOVE)
        network.fall_silent()
        other = ready(team.start())
        for job in held:
            jobs.until_step(job, START, pid=other.pid)
        jobs.check_runs()
        killed = Faults(killed_ns={other.pid: now_ns()})
        other.kill()
        jobs.set_flag("go")

        network.come_back()
        for job in (*held, jobs.add("tiny")):
            row = jobs.wait(job, "done")
            assert f":{cut_off.pid}:" in row.leased_by
            assert row.tries <= 3
    assert cut_off.is_running
    jobs.check_runs(killed)


ENDS = """
CREATE TABLE ends (id uuid PRIMARY KEY);
CREATE FUNCTION note_end() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO ends VALUES (NEW.id);
    RETURN NULL;
END $$;
CREATE TRIGGER ends AFTER INSERT ON rota.ended_jobs FOR EACH ROW EXECUTE FUNCTION note_end();
"""


@pytest.mark.ci
def test_a_completion_under_an_expired_lease_is_rejected(jobs: Jobs, team: Workers) -> None:
    """The job finished, but the lease expired before that was written, and another worker is running it."""
    with proxy(jobs.dsn) as network:
        late = team.start(ROTA_DSN=network.dsn, FAULTS_TIMEOUT_S="1")
        job = jobs.add("work", until="go")
        jobs.until_step(job, MOVE)
        network.fall_silent()
        jobs.set_flag("go")
        jobs.until_step(job, END)
        jobs.clear_flag("go")
        other = team.start(ROTA_LIMIT_TINY="0")
        jobs.until_step(job, MOVE, pid=other.pid)

        network.come_back()
        # The worker writes completions in order, and claims nothing while one is overdue.
        jobs.wait(jobs.add("tiny"), "done")
        assert jobs.steps(job, END, pid=late.pid)
        assert (jobs[job].state, jobs[job].lease_epoch) == ("leased", 2)
        jobs.set_flag("go")
        row = jobs.wait(job, "done")
    assert (row.tries, row.result) == (2, f"by {other.pid}")
    jobs.check_runs()


@pytest.mark.soak
def test_jobs_end_exactly_once_when_connections_break_at_random(jobs: Jobs, team: Workers) -> None:
    """This includes breaks between a commit and its reply."""
    jobs.conn.execute(ENDS)
    with proxy(jobs.dsn, random=Random(25)) as network:
        # A worker without a health port exits if its first connection fails.
        for worker in [team.start(ROTA_DSN=network.dsn) for _ in range(2)]:
            ready(worker)
        # Preparing the statements for a poll, a claim and a completion takes about 30 kB of a new connection.
        network.cut_after = 80_000
        network.cut()
        with jobs.conn.transaction():
            added = [jobs.add("tiny") for _ in range(900)]
        for job in added:
            row = jobs.wait(job, "done")
            assert row.tries < 100 and row.finished_at is not None
        assert network.cuts > 5, "the network was too good"
    assert jobs.conn.execute("SELECT count(*) FROM ends").fetchone() == (900,)
    jobs.check_runs()


@pytest.mark.soak
def test_no_job_is_lost_when_backends_are_terminated(jobs: Jobs, team: Workers) -> None:
    """Backends are terminated in the middle of claims and completions."""
    # A worker without a health port exits if its first connection fails.
    for worker in [team.start(), team.start()]:
        ready(worker)
    with jobs.conn.transaction():
        added = [jobs.add("tiny") for _ in range(500)] + [jobs.add("work", seconds=0.5) for _ in range(30)]
    random, kills = Random(12), 0
    give_up_at = time.monotonic() + 2 * WAIT_S
    while jobs.open() or kills <= 10:
        assert time.monotonic() < give_up_at, f"{jobs.open()} jobs are left\n{team.tails()}"
        kills += jobs.conn.execute(
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity"
            " WHERE datname = current_database() AND application_name ~ '^rota' AND random() < 0.5"
        ).fetchone()[0]
        time.sleep(random.uniform(0.02, 0.2))
    assert {jobs[job].state for job in added} == {"done"}
    jobs.check_runs()


# A database that fails over or restarts


@pytest.mark.ci
def test_a_worker_recovers_from_a_read_only_database(jobs: Jobs, team: Workers, default_server: Server) -> None:
    """As in a failover, it reconnects until it can write. No job stays leased."""
    worker = team.start()
    held = [jobs.add("work", until="go") for _ in range(3)]
    queued = [jobs.add("tiny", delay_s=1) for _ in range(10)]
    for job in held:
        jobs.until_step(job, MOVE)
    default_server.psql("ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
    try:
        until(lambda: worker.logged("trying again"), what="it logs the outage")
        for job in held:
            jobs.until_step(job, STOPPED)
    finally:
        default_server.psql("ALTER SYSTEM RESET default_transaction_read_only", "SELECT pg_reload_conf()")
    jobs.set_flag("go")
    for job in (*held, *queued):
        # The failover costs one try. On an overloaded machine, such a short lease may expire once more.
        assert jobs.wait(job, "done").tries <= 3
    assert worker.is_running
    assert "read-only" in worker.logged("trying again")[0]["error"]
    jobs.check_runs()


@pytest.mark.ci
def test_no_transaction_is_open_while_handlers_work(jobs: Jobs, team: Workers) -> None:
    """A handler may therefore run for longer than a session may be idle in a transaction."""
    team.start()
    held = [jobs.add("long_work", until="go"), jobs.add("long_plain", until="go")]
    for job in held:
        jobs.until_step(job, MOVE)
    seen = 0
    give_up_at = time.monotonic() + 1.0
    while time.monotonic() < give_up_at:
        rows = jobs.conn.execute(
            "SELECT application_name, state, query FROM pg_stat_activity"
            " WHERE datname = current_database() AND application_name ~ '^rota'"
        ).fetchall()
        assert [row for row in rows if "in transaction" in row[1]] == []
        seen = max(seen, len(rows))
        time.sleep(0.01)
    assert seen >= 2, "no connection of a worker was seen"
    jobs.set_flag("go")
    for job in held:
        jobs.wait(job, "done")


@pytest.fixture
def own_server(fast_place: Path) -> Iterator[EmbeddedPostgres]:
    """A server with Rota's schema that the test may stop."""
    folder = Path(tempfile.mkdtemp(dir=fast_place))
    folder.chmod(0o711)
    with EmbeddedPostgres(folder / "pg", fsync=False) as server:
        with psycopg.connect(server.dsn, autocommit=True) as conn:
            conn.execute(migrate.script("rota"))
        yield server


@pytest.mark.soak
def test_an_unavailable_database_at_startup_is_reported_and_retried_by_the_supervisor(
    own_server: EmbeddedPostgres, tmp_path: Path
) -> None:
    """A lone worker prints one message and exits with an error. The supervisor retries with backoff."""
    dsn = own_server.dsn
    own_server.stop()
    with workers(PROGRAM, tmp_path, dsn=dsn, ROTA_POLL_S="0.2") as team:
        alone = team.start()
        assert alone.wait() == 1
        sources, message = alone.tail().splitlines()[1:]
        assert "settings are read" in sources
        assert message.startswith("rota: The database at postgresql://local socket/rota does not answer: [Errno 2] ")
        assert message.endswith(". Check that it is running and that ROTA_DSN is correct.")
        parent = team.start("--processes", "1")
        until(lambda: len(parent.logged("a process ended")) >= 2, what="it tries again")
        own_server.start()
        with psycopg.connect(dsn, autocommit=True) as conn:
            jobs = Jobs(conn, tmp_path / "records")
            jobs.wait(jobs.add("tiny"), "done")
        assert len(parent.logged("a process ended")) <= 8
        assert "Traceback" not in parent.log.read_text()
        parent.signal(signal.SIGTERM)
        assert parent.wait() == 0


@pytest.mark.ci
def test_completions_are_written_when_the_database_is_back(own_server: EmbeddedPostgres, tmp_path: Path) -> None:
    """A job whose completion was delayed by the outage ends once and does not run again."""
    dsn = own_server.dsn
    with workers(PROGRAM, tmp_path, dsn=dsn, ROTA_POLL_S="0.2") as team:
        with psycopg.connect(dsn, autocommit=True) as conn:
            jobs = Jobs(conn, tmp_path / "records")
            worker = ready(team.start())
            added = [jobs.add("patient", until="go") for _ in range(10)]
            for job in added:
                jobs.until_step(job, START)
        own_server.stop()
        jobs.set_flag("go")
        for job in added:
            until(lambda job=job: jobs.steps(job, END), what="the job ends while the database is away")
        until(lambda: worker.logged("ends of jobs wait"), what="it logs the delay")
        own_server.start()
        with psycopg.connect(dsn, autocommit=True) as conn:
            jobs = Jobs(conn, tmp_path / "records")
            for job in added:
                row = jobs.wait(job, "done")
                assert (row.tries, row.lease_epoch, len(jobs.steps(job, START))) == (1, 1, 1)
        assert_no_internal_errors(team)


@pytest.mark.soak
def test_work_resumes_after_an_outage_longer_than_a_lease(own_server: EmbeddedPostgres, tmp_path: Path) -> None:
    """Jobs stop before their leases expire, and delayed completions are written or rejected."""
    dsn = own_server.dsn
    with workers(PROGRAM, tmp_path, dsn=dsn, ROTA_POLL_S="0.2") as team:
        with psycopg.connect(dsn, autocommit=True) as conn:
            jobs = Jobs(conn, tmp_path / "records")
            pair = [ready(team.start(ROTA_LIMIT_WORK="2")) for _ in range(2)]
            long = [jobs.add("work", until="go") for _ in range(2)]
            short = [jobs.add("work", until="soon") for _ in range(2)]
            for job in (*long, *short):
                jobs.until_step(job, MOVE)
        own_server.stop()
        jobs.set_flag("soon")
        for job in short:
            until(lambda job=job: jobs.steps(job, END), what="a short job ends while the database is away")
        for job in long:
            until(lambda job=job: jobs.steps(job, STOPPED), what="a long job stops before its lease ends")
            lasted_s = (jobs.steps(job, STOPPED)[0].at_ns - jobs.steps(job, MOVE)[-1].at_ns) / 1e9
            assert lasted_s < LEASE_S
        own_server.start()
        with psycopg.connect(dsn, autocommit=True) as conn:
            jobs = Jobs(conn, tmp_path / "records")
            jobs.set_flag("go")
            for job in (*long, *short, jobs.add("tiny")):
                jobs.wait(job, "done")
            jobs.check_runs()
        assert all(worker.is_running for worker in pair)
        assert_no_internal_errors(team)
