"""`rota jobs why` and `rota top` for workers whose kinds share a concurrency."""

from dataclasses import replace

from rota.cli.queue.top import read_summary
from rota.model.ids import Holder
from rota.queue.admin.tenant_view import for_tenant
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.fleet.servers import Server
from rota.queue.pause import PauseScope
from tests.integration.cli import test_why
from tests.unit.cli.queue.test_top import rendered

shop = test_why.shop
LIMITS = {"film": 10, "mail": 10, "sync": 2, "fetch": 50}
FACTS = ServerFacts(concurrency=4, concurrency_kinds=("film", "mail", "sync"))


async def busy(shop, name="web-1", *, limits=LIMITS, facts=FACTS, **running):
    holder = Holder(f"{name}:1:aa")
    await shop.store.serve(Server(holder, name, 1, "1", "all", limits, {}), running=running, facts=facts)
    for kind, count in running.items():
        for _ in range(count):
            await shop.add(kind, tenant="other", priority=1000)
        await shop.claim(holder, count, kind)


async def test_it_names_the_kinds_that_use_the_concurrency_and_those_ahead(shop):
    await busy(shop, mail=3, sync=1, fetch=5)
    job = await shop.add(tenant="acme")
    assert (await shop.why(job)).line.startswith("It is the next job of its task.")
    await shop.store.pause(PauseScope.KIND, "sync", paused_by="ann")
    await shop.store.pause(PauseScope.TENANT, "idle", paused_by="ann")
    for kind, priority in ("mail", 7), ("mail", 3), ("mail", 0), ("film", 1), ("fetch", 90), ("sync", 90):
        await shop.add(kind, priority=priority)
    await shop.add("mail", priority=90, delay_s=3600)
    await shop.add("mail", priority=90, tenant="idle")

    found = await shop.why(job)
    (gate,) = found.gates
    assert (gate.code, gate.details) == ("concurrency", ["web-1:1:aa   4 of 4: mail (3), sync (1)"])
    assert "--concurrency" in gate.opens and gate.opens.endswith(f"rota jobs move {job} --priority 8")
    assert found.line == "Ahead of it: 1 of its task, and 2 jobs of higher priority in other tasks: mail (2)."
    assert [gate.code for gate in for_tenant(found).gates] == ["waiting"] and "mail" not in repr(for_tenant(found))


async def test_it_blocks_only_if_no_worker_could_start_the_job(shop):
    await busy(shop, mail=3, sync=2)
    film, sync, fetch = [await shop.add(kind) for kind in ("film", "sync", "fetch")]
    assert "4 of 4, and 1 prefetched, waiting for a result" in (await shop.why(film)).gates[0].details[0]
    assert await shop.gates(sync) == ["server_limit", "concurrency"]
    assert await shop.gates(fetch) == ["free"]
    await busy(shop, "prefetching", sync=6)
    assert await shop.gates(film) == ["free"]
    assert await shop.gates(sync) == ["server_limit"]
    await busy(shop, "unbounded", facts=ServerFacts(), mail=10)
    assert await shop.gates(sync) == ["free"]


async def test_jobs_that_wait_for_a_result_use_no_concurrency(shop):
    await busy(shop, facts=replace(FACTS, concurrency_lent=3), mail=6)
    assert await shop.gates(await shop.add()) == ["free"]
    assert (await read_summary(shop.queries)).servers[0].concurrency_used == 3


async def test_top_claims_no_more_than_a_worker_can_run(shop):
    many = {f"task{number}": 10 for number in range(100)}
    await busy(shop, "a", limits=many, facts=ServerFacts(concurrency=20, concurrency_kinds=tuple(many)))
    await busy(shop, "b", mail=4, fetch=1)
    await busy(shop, "c", facts=ServerFacts())
    await busy(shop, "d", limits={"x": 2, "y": 2}, facts=ServerFacts(cpus=2, cpu_kinds={"x": None, "y": None}))
    await shop.add()
    summary = await read_summary(shop.queries)
    servers = summary.plain()["servers"]
    assert [(row["capacity"], row["concurrency"]) for row in servers] == [(20, 20), (54, 4), (72, None), (2, None)]
    assert {row.kind: row.room for row in summary.kinds}.items() >= {"film": 14, "sync": 4, "fetch": 100}.items()
    lines = rendered(summary, width=80)
    assert lines[2] == "all shared slots are in use on 1 of 4 workers"
    assert lines[-3].split()[:4] == ["b:1:aa", "all", "4", "5/54"]
