"""Which calls become the trial of a resting exec server."""

import pytest

import rota
from rota.interfaces.commands import Call
from rota.interfaces.machines import Attempt
from rota.queue.io.machines import MachineStore
from rota.slots.client.io import health
from tests.integration.slots.test_exec_jobs import WAIT_S

REST = """
INSERT INTO rota.failing_machines
    (pool, service, machine, failing_since, failed_at, last_error, resting_since, trial_at, refused_at)
VALUES ('exec', 'read', 'bad', now(), now(), 'broken', now(), now(), CASE WHEN $1 THEN now() END)
"""


@pytest.mark.parametrize(
    ("attempt", "has_refused", "trial"),
    [
        (Attempt(is_last=False, may_repeat=True), False, "bad"),
        (Attempt(is_last=True, may_repeat=True), False, None),
        (Attempt(is_last=False, may_repeat=False), False, None),
        (Attempt(is_last=True, may_repeat=False), True, "bad"),
    ],
)
async def test_a_trial_needs_another_try_unless_the_server_has_refused(
    migrated_dsn, monkeypatch, attempt, has_refused, trial
):
    monkeypatch.setattr(health, "TIMEOUT_S", WAIT_S)
    async with rota.App(settings=rota.Settings(dsn=migrated_dsn)) as app:
        database = await app._database()
        await database.fetch(REST, has_refused)
        call = Call("read", name="job", _attempt=attempt, _health=MachineStore(database))
        servers = health.ServerHealth(changed=lambda _failing: None)
        preference = await servers.preference(call, lambda _service: ["bad", "good"])
    assert preference.trial == trial
