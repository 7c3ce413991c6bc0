"""What schema/previous_release.sql does for the programs of the last release, and refuses to older ones."""

import pytest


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
