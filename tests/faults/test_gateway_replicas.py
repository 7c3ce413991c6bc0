"""Failures of runners, gateways and load balancers, with two replicas behind nginx and HAProxy.

All cases share one set of processes; see `tests.faults.together`. Leases and their dependent timeouts are shortened.
The object store counts how often each op runs.
"""

import asyncio
import itertools
import signal
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import aiohttp
import pytest

from rota.demo.balancers import NAMES, Balancer, Name, find
from rota.io.postgres.database import Database, Target
from tests.faults.runner_programs import TOKEN, Agent, Gateway
from tests.faults.runner_sites import CallFailed, Op, RunnerSite, Session
from tests.faults.together import Cases, Outcomes, eventually
from tests.integration.programs import nothing_runs
from tests.postgres_servers import Server, unavailable

IDLE_S = 8
"""The load balancers' idle timeout: shorter than a lease, and longer than the heartbeat interval."""
pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]  # the first test waits for all cases
LAST = 9
CASES: "Cases[Fabric]" = Cases()


@dataclass
class Fabric(RunnerSite):
    """Two replicas behind two balancers."""

    gateways: tuple[Gateway, ...] = ()
    fronts: dict[Name, str] = field(default_factory=dict)
    balancers: list[Balancer] = field(default_factory=list)
    shared_runners: list[tuple[Name, Agent]] = field(default_factory=list)

    async def owner(self, session: Session) -> Gateway:
        """Returns the replica that owns a session."""
        for gateway in self.gateways:
            if await gateway.instance() == await session.owner_instance():
                return gateway
        raise AssertionError(f"no running replica is {await session.owner_instance()}")

    async def all_at(self, gateway: Gateway, sessions: Sequence[Session]) -> None:
        """Waits until the runners of these sessions are at this replica."""
        name = await gateway.instance()

        async def reached() -> bool:
            return {await session.owner_instance() for session in sessions} == {name}

        await eventually(reached, f"all are at {name}")

    async def online(self, agent: Agent, *, wanted: bool = True) -> None:
        """Waits until this runner is connected to a replica or, if not `wanted`, to none."""

        async def reached() -> bool:
            found = [await self.call("runners", url=gateway.address) for gateway in self.gateways]
            return any(agent.runner_id == each["runnerId"] for one in found for each in one["runners"]) is wanted

        await eventually(reached, f"{agent.folder.name} is {'online' if wanted else 'offline'}")

    async def wait_until_routed(self, gateway: Gateway) -> None:
        """Waits until both load balancers route to this replica. A restarted one may still be marked as down."""
        name = await gateway.instance()

        async def answers(url: str) -> bool:
            try:
                return bool((await self.call("runners", url=url))["gatewayInstance"] == name)
            except CallFailed:
                return False  # on a busy machine, a slow replica is also marked as down

        for front, url in self.fronts.items():
            await eventually(partial(answers, url), f"{front} leads to {name}")

    def other(self, gateway: Gateway) -> Gateway:
        (found,) = [each for each in self.gateways if each is not gateway]
        return found


@asynccontextmanager
async def fabric_of(dsn: str, folder: Path) -> AsyncIterator[Fabric]:
    folder.mkdir()
    database = Database(Target(dsn))
    with ExitStack() as stack:
        fabric = Fabric(dsn, folder, stack, database)
        try:
            fabric.gateways = (fabric.gateway(), fabric.gateway())
            places = [f"127.0.0.1:{gateway.port}" for gateway in fabric.gateways]
            fabric.balancers = [
                stack.enter_context(Balancer(name, folder / name, places, idle_s=IDLE_S, kind="gateways"))
                for name in NAMES
            ]
            fabric.fronts = {balancer.name: f"http://127.0.0.1:{balancer.port}" for balancer in fabric.balancers}
            fabric.url = fabric.fronts["nginx"]
            # Start everything concurrently: runners retry until a gateway is up.
            by: tuple[Name, ...] = ("nginx", "haproxy", "haproxy")
            one, two, three = (fabric.fronts[name] for name in by)
            shared_runners = asyncio.gather(
                fabric.desktop("team-1", "team-1", url=one),
                fabric.desktop("team-2", "team-2", url=two),
                fabric.pool_runner("team-3", url=three),
            )
            await asyncio.gather(*(gateway.start() for gateway in fabric.gateways), fabric.engine(), shared_runners)
            fabric.shared_runners = list(zip(by, shared_runners.result(), strict=True))
            yield fabric
        finally:
            await fabric.close()
            await database.stop()
    nothing_runs(folder)


@pytest.fixture(scope="module")
def outcomes(
    request: pytest.FixtureRequest, default_server: Server, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Outcomes]:
    for name in NAMES:
        if find(name) is None:
            unavailable(name, f"{name} is not installed")
    with default_server.database(template=default_server.template()) as dsn:
        yield CASES.run(request, fabric_of(dsn, tmp_path_factory.mktemp("replicas") / "fabric"))


# Runner failures, with healthy gateways.


@CASES.case()
async def test_a_killed_runner_loses_its_session_and_cleans_up_on_restart(fabric: Fabric) -> None:
    agent = await fabric.desktop("killed", "killed-1")
    session = await fabric.session("killed")
    await session.assert_usable()
    op = await session.op(hold=True)
    await op.began()
    await agent.kill()
    assert (await op.fails()).name == "SessionLost"
    job = await session.reaches("expired")
    assert job["lease_epoch"] == job["tries"] == 1
    (left,) = agent.sessions()
    assert list(left.rglob("op-*")), "the staged files are left behind"
    await eventually(
        lambda: fabric.sql("SELECT 1 FROM rota.usage_records WHERE job_id = $1", job["id"]), "its usage is recorded"
    )
    await agent.start()
    assert not left.exists()
    await (await fabric.session("killed")).close()
    await eventually(lambda: not agent.sessions(), "the session folder is removed")


@CASES.case()
async def test_a_one_shot_job_of_a_killed_runner_is_retried_by_another(fabric: Fabric) -> None:
    first = await fabric.desktop("shots", "shots-1")
    session = await fabric.session("shots", oneShot=True)
    op = await session.op(hold=True)
    await op.began()
    await first.kill()
    await fabric.desktop("shots", "shots-2")
    again = await fabric.taken(session.job_id, attempt=2)
    assert (await op.fails()).name == "SessionLost"
    assert again.session_id != session.session_id
    await again.assert_usable()
    await again.close()
    assert (await again.job())["tries"] == 2


@CASES.case()
async def test_a_runner_suspended_beyond_its_lease_is_fenced_and_stops_its_work(fabric: Fabric) -> None:
    agent = await fabric.desktop("sleeper", "sleeper-1", url=fabric.fronts["haproxy"])
    session = await fabric.session("sleeper")
    op = await session.op(hold=True)
    await op.began()
    await agent.sleep()
    assert (await op.fails()).name == "SessionLost"
    before = await session.reaches("expired")
    await op.release()  # so the first thing that it sees on resuming is its finished download
    agent.wake()
    await agent.wait_for_log("session ended")
    assert [logged["reason"] for logged in agent.logged("session ended")] == ["the lease was not confirmed in time"]
    await eventually(lambda: not agent.sessions(), "the session folder is removed")
    assert await session.job() == before, "its late messages change nothing"
    await (await fabric.session("sleeper")).close()


@CASES.case()
async def test_cancelling_a_suspended_runners_job_fails_its_op_at_once(fabric: Fabric) -> None:
    agent = await fabric.desktop("deaf", "deaf-1")
    session = await fabric.session("deaf")
    op = await session.op(hold=True)
    await op.began()
    await agent.sleep()
    await fabric.call("cancel", session.job_id)
    assert (await op.fails()).name == "OpCancelled"
    assert (await session.job())["state"] == "leased", "the grace period has not ended"
    before = await session.reaches("cancelled")
    await op.release()
    agent.wake()
    await agent.wait_for_log("session ended")
    await eventually(lambda: not agent.sessions(), "the session folder is removed")
    assert await session.job() == before, "messages with the old epoch are ignored"
    await (await fabric.session("deaf")).close()


@CASES.case()
async def test_an_op_is_forwarded_once_when_replicas_point_at_each_other(fabric: Fabric) -> None:
    agent = await fabric.desktop("lost", "lost-1")
    session = await fabric.session("lost")
    await session.assert_usable()
    await agent.kill()  # its lease stays valid for a while
    await fabric.online(agent, wanted=False)
    for name, gateway in zip(("ghost-1", "ghost-2"), fabric.gateways, strict=True):
        await fabric.sql(
            "INSERT INTO rota.gateways (instance, address, seen_at) VALUES ($1, $2, now())", name, gateway.address
        )
        # Each replica finds an owner that is not itself, at either its own address or the other replica's.
        await fabric.sql(
            "UPDATE rota.runner_sessions SET gateway_instance = $2 WHERE session_id = $1::text::uuid",
            session.session_id,
            name,
        )
        answers = await asyncio.gather(*(_request_op(each, session) for each in fabric.gateways))
        assert answers == [(502, "session_owner_unreachable")] * 2
    assert (await session.job())["state"] == "leased"


async def _request_op(gateway: Gateway, session: Session) -> tuple[int, str]:
    """Sends one op request and returns its status and error code."""
    async with aiohttp.ClientSession(headers={"Authorization": f"Bearer {TOKEN}"}) as http:
        url = f"{gateway.address}/internal/v1/sessions/{session.session_id}/ops"
        async with http.post(url, json={"op": "stat", "opId": "op-1", "args": {"path": "a"}}) as answer:
            return answer.status, (await answer.json())["code"]


@CASES.case()
async def test_a_terminated_runner_gives_up_its_session_at_once(fabric: Fabric) -> None:
    agent = await fabric.desktop("ends", "ends-1", url=fabric.fronts["haproxy"])
    session = await fabric.session("ends")
    op = await session.op(hold=True)
    await op.began()
    agent.running.signal(signal.SIGTERM)
    assert (await op.fails()).name == "SessionLost"
    assert await asyncio.to_thread(agent.running.status) == 0
    await session.reaches("expired")
    assert not list((agent.folder / "scratch").iterdir())


# Gateway failures, one at a time, while runners behind both load balancers are executing ops.


@dataclass
class BusyRunners:
    """The shared runners, each in a session with an op that is held open.

    Each lease has been renewed once, because a runner trusts an unrenewed lease for less than its full length.
    """

    agents: tuple[Agent, ...]
    sessions: tuple[Session, ...]
    ops: tuple[Op, ...]

    @classmethod
    async def begin(cls, fabric: Fabric, *, by: tuple[Name, ...] = NAMES) -> "BusyRunners":
        """Starts a session on each shared runner that connects through one of these load balancers."""
        agents = [agent for name, agent in fabric.shared_runners if name in by]
        sessions = await asyncio.gather(
            *(fabric.session(agent.org, target=agent.target, url=agent.url) for agent in agents)
        )
        ops = [await session.op(hold=True) for session in sessions]
        for op in ops:
            await op.began()
        await asyncio.gather(*(session.renewed() for session in sessions))
        return cls(tuple(agents), tuple(sessions), tuple(ops))

    async def assert_survived(self) -> None:
        """Asserts that the ops succeed, the sessions stay usable and no lease was lost. Then closes the sessions."""
        for op in self.ops:
            await op.release()
            await op.done()
        for session in self.sessions:
            await session.assert_usable()
            job = await session.job()
            assert (job["state"], job["tries"], job["lease_epoch"]) == ("leased", 1, 1)
        await asyncio.gather(*(session.close() for session in self.sessions))
        assert not any(agent.logged("lease_over") for agent in self.agents)


@CASES.case(turn=2)
async def test_runners_of_a_killed_replica_continue_at_the_other(fabric: Fabric) -> None:
    work = await BusyRunners.begin(fabric)
    dead = await fabric.owner(work.sessions[0])
    name, alive = await dead.instance(), fabric.other(dead)
    await dead.kill()
    await fabric.all_at(alive, work.sessions)
    # Even if the row names the dead replica, the one that has the connection serves the op.
    await fabric.sql("UPDATE rota.runner_sessions SET gateway_instance = $1 WHERE closed_at IS NULL", name)
    await work.ops[0].release()
    await work.ops[0].done()
    await work.sessions[0].assert_usable(url=alive.address)
    await dead.start()
    await work.assert_survived()


@CASES.case(turn=3)
async def test_a_rolling_restart_of_the_replicas_loses_no_lease(fabric: Fabric) -> None:
    gates = [fabric.folder / f"next-{gateway.port}" for gateway in fabric.gateways]
    spares = await asyncio.gather(*map(Gateway.spare, fabric.gateways, gates, strict=False))
    work = await BusyRunners.begin(fabric)
    for gateway, gate, spare in zip(fabric.gateways, gates, spares, strict=True):
        # As in a real deployment, stop a replica only when both load balancers route to the other.
        await fabric.wait_until_routed(fabric.other(gateway))
        await gateway.stop()
        gate.touch()
        await gateway.promote(spare)
        await asyncio.gather(*(fabric.online(agent) for agent in work.agents))
    await work.assert_survived()


@CASES.case(turn=4)
async def test_runners_leave_a_suspended_replica_which_is_harmless_when_it_resumes(fabric: Fabric) -> None:
    # Use HAProxy, which has health checks. nginx keeps sending every second connection to the suspended replica.
    work = await BusyRunners.begin(fabric, by=("haproxy",))
    suspended = await fabric.owner(work.sessions[0])
    suspended.running.signal(signal.SIGSTOP)
    await fabric.all_at(fabric.other(suspended), work.sessions)
    await work.ops[0].release()
    await work.ops[0].done()
    suspended.running.signal(signal.SIGCONT)
    await work.assert_survived()


@CASES.case(turn=5)
async def test_no_lease_is_lost_if_all_replicas_restart_within_it(fabric: Fabric) -> None:
    gate = fabric.folder / "gate"
    spares = await asyncio.gather(*(gateway.spare(gate) for gateway in fabric.gateways))
    work = await BusyRunners.begin(fabric)
    await asyncio.gather(*(gateway.kill() for gateway in fabric.gateways))
    gate.touch()
    await asyncio.gather(*(one.promote(spare) for one, spare in zip(fabric.gateways, spares, strict=True)))
    await work.assert_survived()


@CASES.case(turn=6)
async def test_restarting_the_load_balancers_loses_no_session(fabric: Fabric) -> None:
    """A restart closes all connections at once, both the runners' and the engine's."""
    work = await BusyRunners.begin(fabric)
    for op in work.ops:
        await op.release()
        await op.done()
    for balancer in fabric.balancers:
        balancer.__exit__()
    # Request ops while the runners are disconnected. Alternate the replicas, so that some ops are forwarded.
    pending = [
        await session.op(url=gateway.address)
        for session, gateway in zip(work.sessions, itertools.cycle(fabric.gateways), strict=False)
    ]
    await asyncio.gather(*(asyncio.to_thread(balancer.__enter__) for balancer in fabric.balancers))
    for op in pending:
        await op.done()
    await work.assert_survived()


@CASES.case(turn=LAST)
async def test_no_op_runs_twice(fabric: Fabric) -> None:
    """Covers the ops of all earlier cases."""
    counts = await fabric.store("counts", "none")
    assert counts, "the store counted the ops"
    assert {key: count for key, count in counts.items() if count > 1} == {}
