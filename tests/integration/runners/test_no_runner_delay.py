"""An idle runner ends the delay that `NoRunner` has caused. The gateway and the worker run in the test's process."""

import rota
from tests.integration.runners.gateways import ACME, TOKEN, Engine, connected, gateway, pair
from tests.integration.worker.test_worker import made_bench, until, working


async def test_an_idle_runner_wakes_jobs_and_steps_but_a_delay_that_the_task_has_chosen_stays(migrated_dsn, tmp_path):
    async with gateway(migrated_dsn) as replica, Engine(replica) as engine:
        objects = {"objects": f"folder:{tmp_path}", "objects_url": f"{engine.base}/objects"}
        async with made_bench(migrated_dsn, gateway_url=engine.base, gateway_token=TOKEN, **objects) as bench:
            app = bench.app
            app.compute_policy(lambda tenant: rota.ComputePolicy(preference="runner-only"))

            async def use_session():
                async with rota.current().session("video.compile", wait_s=0.05):
                    pass

            @app.task
            async def in_step():
                await rota.current().step("encode", use_session)

            @app.task
            async def encode():
                try:
                    await use_session()
                except rota.NoRunner:
                    if rota.current().job.lease.epoch > 1:
                        raise rota.Snooze(60) from None
                    raise

            async def are_postponed(runs):
                postponed = "SELECT sum(lease_epoch) FROM rota.open_jobs WHERE state = 'queued' AND run_after > now()"
                unserved = "SELECT count(*) FROM rota.session_callers WHERE state = 'unserved'"
                return await bench.value(postponed) == runs and await bench.value(unserved) == 3

            step, plain, snoozed = [await app.enqueue(task, tenant=ACME) for task in (in_step, encode, encode)]
            async with working(app):
                await until(lambda: are_postponed(3), what="no job finds a runner")
                await bench.store.retry(snoozed.id)
                await until(lambda: are_postponed(4), what="the second run snoozes")

            due = "SELECT array_agg(id ORDER BY id) FROM rota.open_jobs WHERE run_after <= now()"
            async with connected(replica, (await pair(replica, engine)).auth()) as runner:
                await runner.send("ready", {"freeSlots": 1})
                assert await until(lambda: bench.value(due), what="jobs are due") == [step.id, plain.id]
            assert await bench.value("SELECT due_at <= now() FROM rota.steps WHERE job_id = $1", step.id)
