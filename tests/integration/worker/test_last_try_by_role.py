"""A worker died during a job's last try, and the only live server has another role."""

import pytest

import rota
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, State
from tests.integration.runners.test_runner_why import checks, run_json
from tests.integration.worker.test_worker import made_bench, until, working

pytestmark = pytest.mark.ci


def declare(app: rota.App) -> None:
    @app.job(queue="worker")
    async def build() -> None: ...

    @app.job(queue="api")
    async def mail() -> None: ...


async def test_the_job_is_reported_until_a_server_of_its_role_fails_it(migrated_dsn: str, monkeypatch) -> None:
    polls = []
    poll = Store.poll

    async def recorded(self, *args, **options):
        seen = await poll(self, *args, **options)
        polls.append(seen.expired)
        return seen

    monkeypatch.setattr(Store, "poll", recorded)
    async with made_bench(migrated_dsn, role=("api",)) as api, made_bench(migrated_dsn, role=("worker",)) as builder:
        declare(api.app)
        declare(builder.app)
        build, mail = [(await api.app.enqueue(kind, max_tries=1)).id for kind in ("build", "mail")]
        await api.store.claim([ClaimRequest("build", 1, 0.001, 1)], holder=Holder("dead:1:aa"))
        await api.store.claim([ClaimRequest("mail", 1, 0.002, 1)], holder=Holder("dead:2:bb"))
        async with working(api.app):
            assert (await api.ends(mail)).state is State.FAILED
            assert (await api.row(build)).state is State.LEASED
            polls.clear()
            await until(lambda: len(polls) >= 3, what="the server polls")
            assert not any(polls[1:]), "it does not sweep in vain at every poll"

            (gate,) = (await run_json(migrated_dsn, "jobs", "why", str(build)))["gates"]
            assert gate["code"] == "overdue"
            assert "task build can mark it as failed, and no other live worker runs that task" in gate["words"]
            assert f"rota jobs cancel {build}" in gate["opens"]
            assert await checks(migrated_dsn, "leases") == [
                ("warning", "leases expired on the last try, and no worker has failed these jobs: 1 of build")
            ]

            async with working(builder.app):
                row = await api.ends(build)
        assert (row.state, row.last_error) == (State.FAILED, "The lease ran out on the last try")
        assert await checks(migrated_dsn, "leases") == [("ok", "none has expired")]
