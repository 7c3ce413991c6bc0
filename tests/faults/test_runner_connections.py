"""Network faults between a runner and the gateways' load balancer, simulated with network namespaces.

The gateway, nginx and the engine share one namespace, and each runner has its own. The cases run concurrently; see
`tests.faults.together`. Without heartbeats, TCP would notice these faults after 15 minutes or never.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from rota.demo.balancers import Balancer, find
from rota.io.postgres.database import Database, Target
from tests.faults.namespaces import Link, links
from tests.faults.runner_programs import Agent, Gateway, Place, here
from tests.faults.runner_sites import LEASE_S, RunnerSite, Session
from tests.faults.together import Cases, Outcomes, eventually
from tests.integration.programs import nothing_runs
from tests.postgres_servers import Server, unavailable

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]  # the first test waits for all cases
CUTS = 5
CASES: "Cases[Site]" = Cases()


@dataclass
class Site(RunnerSite):
    """The server namespace, and the unused network links to runner namespaces."""

    free: list[Link] = field(default_factory=list)
    here: Place = here
    gateways: list[Gateway] = field(default_factory=list)
    front_port: int = 0

    async def busy_runner(self, org: str, **body: bool) -> "Remote":
        """Starts a runner on its own link, in a session whose lease has been renewed."""
        link = self.free.pop()
        url = f"http://{link.address('server')}:{self.front_port}"
        agent = await self.desktop(org, f"{org}-1", url=url, place=lambda argv: link.argv("client", argv))
        session = await self.session(org, store_host=link.address("server"), **body)
        await session.assert_usable()
        await session.renewed()
        return Remote(link, agent, session)

    def disconnect_reasons(self, agent: Agent) -> list[str]:
        """Returns the reasons that the gateway logged for this runner's disconnections."""
        return [
            str(entry["reason"])
            for gateway in self.gateways
            for entry in gateway.events("runner left")
            if entry["runner_id"] == agent.runner_id
        ]


@dataclass
class Remote:
    """A runner, its link and its session."""

    link: Link
    agent: Agent
    session: Session

    async def assert_recovers(self) -> None:
        """Asserts that the runner reconnects and keeps its lease."""
        await self.agent.wait_for_log("connected", count=2)
        await self.session.assert_usable()
        job = await self.session.job()
        assert (job["state"], job["tries"], job["lease_epoch"]) == ("leased", 1, 1)
        await self.session.close()


class NamespacedNginx(Balancer):
    """nginx in the namespace of the servers."""

    def __init__(self, link: Link, folder: Path, servers: Sequence[str]) -> None:
        super().__init__("nginx", folder, servers, kind="gateways", host="0.0.0.0")
        self._link = link

    def _argv(self, program: str) -> list[str]:
        return self._link.argv("server", super()._argv(program))

    def _is_listening(self) -> bool:
        return (self._folder / "nginx.pid").exists()


@asynccontextmanager
async def site_of(dsn: str, folder: Path) -> AsyncIterator[Site]:
    folder.mkdir()
    database = Database(Target(dsn))
    with ExitStack() as stack:
        free = stack.enter_context(links(CUTS))
        site = Site(dsn, folder, stack, database, free=free)
        side = free[0]
        site.here = lambda argv: side.argv("server", argv)
        try:
            names = ",".join(["127.0.0.1", *(link.address("server") for link in free)])
            gateway = site.gateway(place=site.here, names=names)
            site.gateways = [gateway]
            front = stack.enter_context(NamespacedNginx(side, folder / "nginx", [f"127.0.0.1:{gateway.port}"]))
            site.front_port, site.url = front.port, f"http://127.0.0.1:{front.port}"
            await asyncio.gather(gateway.start(), site.engine(host="0.0.0.0", place=site.here))
            yield site
        finally:
            await site.close()
            await database.stop()
    nothing_runs(folder)


@pytest.fixture(scope="module")
def outcomes(
    request: pytest.FixtureRequest, default_server: Server, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Outcomes]:
    if find("nginx") is None:
        unavailable("nginx", "nginx is not installed")
    with default_server.database(template=default_server.template()) as dsn:
        yield CASES.run(request, site_of(dsn, tmp_path_factory.mktemp("links") / "site"))


@CASES.case()
async def test_a_session_survives_total_packet_loss_that_is_detected_by_silence(site: Site) -> None:
    remote = await site.busy_runner("both")
    op = await remote.session.op(hold=True)
    await op.began()
    remote.link.drop("client", "server")
    await remote.agent.wait_for_log("silence")
    remote.link.heal()
    await op.release()
    await op.done()
    await remote.assert_recovers()


@CASES.case()
async def test_a_session_survives_one_way_packet_loss(site: Site) -> None:
    to_server, to_client = await asyncio.gather(site.busy_runner("to-server"), site.busy_runner("to-client"))
    to_server.link.drop("server")
    to_client.link.drop("client")
    for remote in (to_server, to_client):
        await remote.agent.wait_for_log("silence")
        remote.link.heal()
    await asyncio.gather(to_server.assert_recovers(), to_client.assert_recovers())


@CASES.case()
async def test_a_runner_reconnects_at_once_after_a_connection_reset(site: Site) -> None:
    remote = await site.busy_runner("reset")
    remote.link.reset("server")  # on one side only, because a rule on both sides would drop the resets too
    await remote.agent.wait_for_log("disconnected")
    remote.link.heal()
    await remote.assert_recovers()
    assert not remote.agent.logged("silence")


@CASES.case()
async def test_a_partitioned_runner_stops_its_job_and_another_runner_takes_it(site: Site) -> None:
    remote = await site.busy_runner("gone", oneShot=True)
    op = await remote.session.op(hold=True)
    await op.began()
    remote.link.drop("client", "server")
    # No cancel can reach it, so its own deadline must stop the job.
    await remote.agent.wait_for_log("lease_over")
    await eventually(lambda: not remote.agent.sessions(), "the session folder is removed")
    assert (await op.fails()).name == "SessionLost"
    reason = f"nothing came for {LEASE_S:g} s"
    await eventually(lambda: reason in site.disconnect_reasons(remote.agent), "the gateway noticed by silence, too")
    # Another runner of the organisation takes the job while the first is still partitioned.
    await site.desktop("gone", "gone-2", place=site.here)
    again = await site.taken(remote.session.job_id, attempt=2)
    await again.assert_usable()
    await again.close()
    remote.link.heal()
    await remote.agent.wait_for_log("connected", count=2)
    assert len(remote.agent.logged("session begins")) == 1, "it does not resume the old session"


@CASES.case(turn=9)
async def test_no_op_runs_twice_across_network_faults(site: Site) -> None:
    """Covers the ops of all earlier cases."""
    counts = await site.store("counts", "none")
    assert counts, "the store counted the ops"
    assert {key: count for key, count in counts.items() if count > 1} == {}
