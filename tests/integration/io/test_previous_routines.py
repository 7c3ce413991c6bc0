"""What schema/previous_release.sql does for the programs of the last release, and refuses to older ones."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from tests.integration.programs import until


@pytest.mark.parametrize(("program", "state"), [("0068", "queued"), ("0080", "leased")])
def test_a_claim_must_state_at_least_the_program_of_the_last_release(migrated_dsn, psql, program, state):
    psql(migrated_dsn, "SELECT rota.enqueue('work')")
    psql(migrated_dsn, f"SET rota.program = '{program}'; UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1")
    assert psql(migrated_dsn, "SELECT state FROM rota.open_jobs") == state


def test_its_worker_can_give_a_scheduled_run_a_deadline(migrated_dsn, psql):
    psql(migrated_dsn, "SELECT rota.enqueue('other')")
    conditions = """'{"expires_at": "2100-01-01T00:00:00Z"}'"""
    psql(migrated_dsn, f"SELECT rota.set_conditions(id, created, {conditions}, now()) FROM rota.enqueue('nightly')")
    assert psql(migrated_dsn, "SELECT kind FROM rota.open_jobs WHERE expires_at = '2100-01-01 00:00+00'") == "nightly"


NEW = """'{"is_new":true}'"""
ANY_WORKER = "o, now(), NULL, NULL, '{}'"


@pytest.mark.parametrize(
    "change",
    [
        f"UPDATE rota.open_jobs SET payload_notes = {NEW}",
        f"UPDATE rota.open_jobs SET trace = chr(10) || jsonb_build_object('$notes', {NEW}::jsonb)",
        f"SELECT rota.offer_signal(id, 'go', '1', {NEW}, NULL) FROM rota.open_jobs",
        f"SELECT rota.offer_message(id, 'go', '1', {NEW}, NULL, NULL) FROM rota.open_jobs",
    ],
)
def test_only_a_new_worker_claims_a_job_with_a_new_value(migrated_dsn, psql, change):
    """tests/compat/test_new_values.py has real workers."""
    psql(migrated_dsn, "SELECT rota.enqueue('work')")
    due = f"SELECT rota.may_claim({ANY_WORKER}), rota.is_claimable({ANY_WORKER}) FROM rota.open_jobs AS o"
    assert psql(migrated_dsn, due) == "t|t"
    psql(migrated_dsn, change)
    assert psql(migrated_dsn, due) == "f|t"

    psql(migrated_dsn, "UPDATE rota.open_jobs SET lease_epoch = 1")
    for program, state in (("0080", "queued"), ("0098", "leased")):
        claim = "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 2"
        psql(migrated_dsn, f"SET rota.program = '{program}'; {claim}")
        assert psql(migrated_dsn, "SELECT state FROM rota.open_jobs") == state


def test_a_new_signal_during_the_claim_of_its_worker_is_hidden_from_that_run(migrated_dsn, psql):
    """A run loads only the steps that have a number."""
    scene = """
        INSERT INTO rota.servers (holder, host, pid, version, role, kinds, running, passes, draining, started_at,
                                  seen_at, program)
        VALUES ('old', 'web', 1, '0.7.0', 'all', '{}', '{}', '{}', false, now(), now(), 80);
        SELECT rota.write_wait(id, 0, 'go', 1, 'wait', 'infinity', now()) FROM rota.enqueue('work')
    """
    claim = """
        SET rota.program = '0080';
        SELECT FROM rota.open_jobs FOR UPDATE SKIP LOCKED;
        UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = 'old'
    """
    signal = f"SELECT rota.offer_signal(id, 'go', '1', {NEW}, NULL) FROM rota.open_jobs"
    blocked = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    psql(migrated_dsn, scene)
    with ThreadPoolExecutor(1) as pool, psycopg.connect(migrated_dsn) as worker:
        worker.execute(claim)
        sent = pool.submit(psql, migrated_dsn, signal)
        until(lambda: sent.done() or psql(migrated_dsn, blocked), "the signal is stored or waits for the claim")
    sent.result()
    assert psql(migrated_dsn, "SELECT state, number IS NULL FROM rota.steps") == "done|t"
