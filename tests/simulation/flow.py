"""Simulates jobs that lead to other jobs: passes, batches and children, with fleet limits and paused tenants.

The workers, the network and the faults are those of `history`. Only the program differs.
"""

from random import Random
from typing import Final
from uuid import UUID

from msgspec import structs

import rota
from rota.model.ids import BatchId
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, NewJob
from rota.queue.limits import Limits
from rota.queue.pause import PauseScope
from rota.queue.periodic import Declared
from rota.queue.retry import Fixed
from tests.simulation.checks import Checks
from tests.simulation.flow_checks import FlowChecks
from tests.simulation.history import FAULTS_S, Faults, Summary, play
from tests.simulation.scripts import STALL_S, Program, Script
from tests.simulation.world import World

FLEET_LIMIT: Final = 3
TICK_S: Final = 12.0
TENANTS: Final = (None, "acme", "umbrella")
BATCHES, FAMILIES, BOUNDED_JOBS = 2, 3, 8

KINDS: Final = {
    kind.name: kind
    for kind in (
        KindSettings("bounded", limit=3, lease_s=8, heartbeat_s=2, retry=Fixed(1), limits=Limits(fleet=FLEET_LIMIT)),
        KindSettings("part", limit=4, lease_s=10, heartbeat_s=2, retry=Fixed(1)),
        KindSettings("parent", limit=3, lease_s=10, heartbeat_s=2, retry=Fixed(1), max_tries=4),
        KindSettings("after", limit=2, lease_s=10, heartbeat_s=2, retry=Fixed(1), max_tries=20),
        KindSettings("tick", limit=1, lease_s=6, heartbeat_s=2, retry=Fixed(1), is_periodic=True),
    )
}


def script_of(job: ClaimedJob) -> Script:
    """Returns the handler's behaviour for this claim. Parents add children, which may be parents too."""
    random = Random(f"{job.id} {job.lease.epoch}")
    if random.random() < 0.05:
        return Script("coroutine", (STALL_S,), reports_progress=False, returned=None, raises=False)
    pauses_s = tuple(random.uniform(0, 2.0) for _ in range(random.choice((1, 2, 6))))
    children: tuple[NewJob, ...] = ()
    if job.kind == "parent":
        kinds = random.choice((("part",), ("part", "part"), ("parent", "part"), ()))
        children = tuple(NewJob(kind, parent_id=job.id, tenant=job.tenant) for kind in kinds)
    returned = random.choice((None, None, None, rota.Snooze(2.0), rota.Retry(after_s=1.0), rota.Fail("no use")))
    return Script(
        "coroutine",
        pauses_s,
        reports_progress=True,
        returned=returned,
        raises=random.random() < 0.1,
        follow_ups=children,
    )


PROGRAM: Final = Program(KINDS, script_of, passes={"tick": Declared(f"every {TICK_S:g} s")})


def run(seed: int) -> Summary:
    """Simulates one history. Raises an `AssertionError` if an invariant is violated."""
    random = Random(seed)
    world = World(random)
    checks = Checks(world, PROGRAM)
    flow = FlowChecks(world, PROGRAM)

    def cancel_family() -> None:
        parents = [row.id for row in world.rows().values() if row.kind == "parent"]
        if parents:
            parent_id = random.choice(parents)
            world.statement("cancel", [parent_id], children=True)
            flow.family_cancelled(parent_id)

    def pause_tenant() -> None:
        tenant, for_s = random.choice(TENANTS[1:]), random.uniform(2, 30)
        world.statement("pause", PauseScope.TENANT, tenant, paused_by="the history", for_s=for_s)

    def run_pass() -> None:
        world.statement("run_pass", "tick")

    extra_faults = {"cancel family": cancel_family, "pause tenant": pause_tenant, "run pass": run_pass}
    faults = Faults(world, checks, [], PROGRAM, extra_faults)

    def job(kind: str) -> NewJob:
        return NewJob(kind, tenant=random.choice(TENANTS), priority=random.choice((0, 0, 10)))

    def add_batch() -> None:
        batch_id = BatchId(UUID(int=random.getrandbits(128)))
        jobs = [structs.replace(job(random.choice(("part", "parent"))), batch_id=batch_id) for _ in range(4)]
        flow.batches.add(batch_id)
        world.statement("enqueue_many", jobs)
        world.statement("begin_batch", batch_id, jobs=len(jobs), then=NewJob("after"))

    for _ in range(BATCHES):
        world.after(random.uniform(0, FAULTS_S * 0.6), add_batch)
    for kind, count in (("parent", FAMILIES), ("bounded", BOUNDED_JOBS)):
        for _ in range(count):
            world.after(random.uniform(0, FAULTS_S * 0.4), lambda kind=kind: world.statement("enqueue", job(kind)))
    summary = play(seed, faults, jobs=BATCHES * 4 + FAMILIES + BOUNDED_JOBS)
    flow.ended()
    return summary
