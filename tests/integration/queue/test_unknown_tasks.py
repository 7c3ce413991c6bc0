"""Jobs whose task the workers do not have, as against jobs whose queue has no worker."""

import pytest

import rota
from rota.model.ids import Holder
from rota.queue.fleet.declared_kinds import DeclaredKind
from rota.queue.fleet.servers import Server
from rota.queue.io.store import Store
from rota.queue.monitor.blockers import blockers_of
from rota.queue.monitor.fleet_health import examine_fleet
from rota.queue.monitor.health import Level
from rota.queue.monitor.io.conditions import check_conditions
from rota.queue.monitor.io.health import read_fleet
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.pause import PauseScope

MANY = ", ".join(["mail", *map(str, range(50))])
WITH, WITHOUT, OTHER_PROGRAM = {"send": "default"}, {"other": "default"}, {"send": "billing"}
IMPORT, START = "Import the task", "rota worker --queue mail"

# A worker is its queues, the default queue of each task of its program, and its state.
FLEETS = {
    "a forgotten import": ([("mail", WITHOUT, "live")], IMPORT),
    "a worker of many queues": ([(MANY, WITHOUT, "live")], IMPORT),
    "a worker of all queues": ([("all", WITHOUT, "live")], IMPORT),
    "a rename": ([("all", WITH, "gone"), ("all", WITHOUT, "live")], IMPORT),
    "an import in the wrong worker": ([("mail", WITHOUT, "live"), ("video", WITH, "live")], IMPORT),
    "a rollout": ([("mail", WITHOUT, "live"), ("mail", WITH, "live")], None),
    "a rollout to all queues": ([(MANY, WITHOUT, "live"), ("all", WITH, "live")], None),
    "a restart": ([("mail", WITHOUT, "live"), ("mail", WITH, "draining")], START),
    "the last worker drains": ([("mail", WITHOUT, "draining")], START),
    "no worker of the queue": ([("video", WITHOUT, "live")], START),
    "a role without the task": ([("mail", WITH, "restricted")], START),
    "another program is scaled to zero": ([("mail", OTHER_PROGRAM, "gone"), ("all", WITHOUT, "live")], START),
    "another program serves other queues": ([("video", WITH, "live"), ("all", WITHOUT, "live")], START),
}


@pytest.fixture
async def app(migrated_dsn):
    async with rota.App(dsn=migrated_dsn) as app:
        yield app


async def register(store, workers):
    await store.database.fetch("WITH workers AS (DELETE FROM rota.servers) DELETE FROM rota.declared_kinds")
    for number, (queues, program, state) in enumerate(workers):
        kinds = {} if state == "restricted" else dict.fromkeys(program, 1)
        server = Server(Holder(f"w{number}"), "host", number, "1", queues, kinds=kinds, passes={})
        declared = {kind: DeclaredKind([queue], {}) for kind, queue in program.items()}
        await store.serve(server, running={}, draining=state == "draining", declared=declared)
        if state == "gone":
            await store.leave(server.holder)


async def doctors_advice(database):
    checks = [*examine_fleet(await read_fleet(database)), *await check_conditions(database)]
    return [check.advice for check in checks if check.level is not Level.OK and check.advice]


async def test_the_doctor_the_explanation_and_the_metrics_agree(app):
    store = Store(database := await app._database())
    job = await app.enqueue("send", queue="mail")
    for case, (workers, expected) in FLEETS.items():
        await register(store, workers)
        advice = await doctors_advice(database)
        assert [expected in one for one in advice] == ([True] if expected else []), (case, advice)
        facts = await MonitorQueries(database).facts((await store.show(job.id))[0])
        assert any(IMPORT in (one.opens or "") for one in blockers_of(facts)) is (expected == IMPORT), case
        orphans = [(one.kind, one.queues) for one in await store.orphan_kinds()]
        assert orphans == ([("send", ("mail",))] if expected == IMPORT else []), case


async def test_a_job_without_a_queue_is_unknown_only_if_it_is_not_another_programs(app):
    store = Store(await app._database())
    await app.enqueue_many([app.new("send", queue="video"), app.new("send")])
    for earlier, is_unknown in ((WITH, True), (OTHER_PROGRAM, False)):
        await register(store, [("all", earlier, "gone"), ("mail", WITHOUT, "live")])
        assert [(one.queues, one.is_unknown) for one in await store.orphan_kinds()] == [((), is_unknown)]


async def test_future_and_paused_jobs_may_wait_for_a_deployment(app):
    store = Store(database := await app._database())
    await register(store, [("mail", WITHOUT, "live")])
    await app.enqueue("later", queue="mail", delay_s=3600)
    await app.enqueue("send", queue="mail")
    await store.pause(PauseScope.KIND, "send", paused_by="ann")
    assert (await store.orphan_kinds(), await doctors_advice(database)) == ([], [])
