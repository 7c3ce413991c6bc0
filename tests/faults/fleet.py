"""The Helm chart's shape as processes on the hosts of a `Network`, and the evidence that they leave in files.

    worker1..3 ──▶ service (HAProxy) ──▶ gateway1..2 ◀──(through the service)── runner
        │                                    │
        └────────▶ primary ──▶ standby ◀─────┘          app: the producers, and the source of probes

Only the application's leases and the workers' grace period are shortened. All other timeouts have their defaults.
"""

import asyncio
import itertools
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from uuid import UUID

from rota.demo import balancers
from rota.io.postgres.database import Database, Target
from rota.runners.gateway.io.devices import Devices
from tests.faults.network import Network, network
from tests.faults.processes import RECORDS, ROOT, until
from tests.faults.records import MOVE, read_steps, runs_of
from tests.faults.replication import PRIMARY, STANDBY, Cluster, Postgres, cluster
from tests.faults.runner_programs import KEY, TOKEN
from tests.integration.programs import ROTA, WAIT_S, Program, running
from tests.postgres_servers import unavailable

WORKERS = ("worker1", "worker2", "worker3")
LONG = "long"
"""A further worker host, and its role: the jobs with long leases. On a slow machine, a worker may have to exit to stop
a job with a short lease in time, which would end these too.
"""
GATEWAYS = ("gateway1", "gateway2")
SERVICE, RUNNER, APP = "service", "runner", "app"
PRODUCERS = ("pool", "delayed", "transaction", "sessions")
PROGRAM = "tests.faults.fleet_program"
GATEWAY_PORT, HEALTH_PORT = 8760, 8790


@dataclass
class Fleet:
    """The running system.

    Attributes:
        database: The server that is the primary at present.
        programs: The latest process of each host.
        started: All processes so far.
        held: The jobs that `hold` has enqueued.
    """

    network: Network
    cluster: Cluster
    database: Postgres
    folder: Path
    stack: ExitStack
    programs: dict[str, Program] = field(default_factory=dict)
    started: list[Program] = field(default_factory=list)
    held: list[UUID] = field(default_factory=list)
    numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))

    # Processes

    def start(self, host):
        """Starts the host's program."""
        argv, environ = self._command(host)
        environ |= {"PYTHONPATH": str(ROOT), "ROTA_LOG_FORMAT": "json"}
        name = f"{host}-{next(self.numbers)}"
        program = running(self.network.argv(host, argv), folder=self.folder, environ=environ, name=name)
        self.programs[host] = self.stack.enter_context(program)
        self.started.append(self.programs[host])

    def restart(self, host):
        """Replaces the host's program as a rolling update does: SIGTERM, a new process, and a wait for `/readyz`."""
        self.programs[host].signal(signal.SIGTERM)
        self.programs[host].status()
        self.start(host)
        self.wait_until_ready(host)

    def wait_until_ready(self, *hosts):
        for host in hosts:
            self.until(lambda host=host: self.is_ready(host), f"{host} is ready")

    def is_ready(self, host):
        return self.network.status(host, HEALTH_PORT, "/readyz", client=APP) == 200

    def until(self, condition, what):
        """Waits for a condition. No program may exit meanwhile."""

        def holds():
            for host, program in self.programs.items():
                assert program.popen.poll() is None, f"{host} has exited: {program.err[-3000:]}"
            return condition()

        return until(holds, what=lambda: f"{what}\n{self._tails()}", timeout_s=WAIT_S, every_s=0.2)

    def stop_producers(self):
        self.release("producers")
        producers = self.programs.pop(APP)
        assert producers.status() == 0, producers.err

    # Jobs

    def hold(self, *kinds):
        """Gives each of `WORKERS` a job of each kind, which works until `release`. Returns the jobs once they do."""
        jobs = [self.enqueue(kind) for kind in kinds for _ in WORKERS]
        self.wait_for_work(jobs)
        return jobs

    def enqueue(self, kind):
        self.held += self.database.sql("SELECT id FROM rota.enqueue(%s)", kind)
        return self.held[-1]

    def release(self, *gates):
        for gate in gates:
            (self.folder / "gates" / str(gate)).touch()

    def wait_for_work(self, jobs):
        """Waits until each job takes another step, in any run."""

        def last_steps():
            return {step.job_id: step.at_ns for step in self.steps() if step.what == MOVE}

        before = last_steps()
        self.until(lambda: not set(jobs) - {job for job, _ in last_steps().items() - before.items()}, "held jobs work")

    # Evidence

    def steps(self, *hosts):
        """Returns the steps of the handlers on these hosts, or on all, ordered by time."""
        steps = [step for host in hosts or (*WORKERS, LONG) for step in read_steps(self.folder / "records" / host)]
        return sorted(steps, key=lambda step: step.at_ns)

    def runs(self, *hosts):
        """Returns the runs of each job on these hosts, or on all."""
        return runs_of(self.steps(*hosts))

    def running_on(self, host, jobs):
        """Returns those jobs whose latest run is on this host and has not finished."""
        pids, runs = {step.pid for step in self.steps(host)}, self.runs()
        return [job for job in jobs if runs[job][-1].pid in pids and not runs[job][-1].ended]

    def acknowledged(self, *producers):
        """Returns the jobs whose commits these producers, or all, saw succeed."""
        texts = [(self.folder / "acknowledged" / producer).read_text() for producer in producers or PRODUCERS]
        return {UUID(line) for text in texts for line in text.split("\n")[:-1]}

    def _tails(self):
        return "\n".join(f"--- {program.errors}\n{program.err[-1500:]}" for program in self.programs.values())

    def _command(self, host):
        address = self.network.address
        service = f"{address(SERVICE)}:{GATEWAY_PORT}"
        health = {"ROTA_HEALTH_HOST": address(host), "ROTA_HEALTH_PORT": str(HEALTH_PORT)}
        trusted = {
            "ROTA_DSN": self.cluster.dsn,
            "ROTA_GATEWAY_TOKEN": TOKEN,
            "ROTA_OBJECTS": f"folder:{self.folder / 'objects'}",
            "ROTA_OBJECTS_URL": f"http://{service}/objects",
        }
        application = trusted | {
            "ROTA_GATEWAY_URL": f"http://{service}",
            "FAULTS_GATES": str(self.folder / "gates"),
            RECORDS: str(self.folder / "records" / host),
        }
        if host in (*WORKERS, LONG):
            role = LONG if host == LONG else "default"
            return [*ROTA, "worker", f"{PROGRAM}:app", "--role", role], application | health | {
                "ROTA_STOP_GRACE_S": "0.5"
            }
        if host in GATEWAYS:
            return [*ROTA, "gateway", "--host", address(host), "--port", GATEWAY_PORT], trusted | health | {
                "ROTA_GATEWAY_KEY": KEY,
                "ROTA_GATEWAY_NAMES": address(SERVICE),
                "ROTA_GATEWAY_ADDRESS": f"http://{address(host)}:{GATEWAY_PORT}",
            }
        if host == RUNNER:
            return [*ROTA, "runner", "run", "--pool"], health | {
                "ROTA_RUNNER_GATEWAY": f"ws://{service}",
                "ROTA_RUNNER_TLS": "development",
                "ROTA_RUNNER_CREDENTIAL": asyncio.run(_pool_credential(self.database.dsn)),
                "ROTA_RUNNER_STATE": str(self.folder / RUNNER),
                "ROTA_RUNNER_NAME": RUNNER,
                "ROTA_RUNNER_SLOTS": "32",
                "ROTA_RUNNER_FLOOR_MIB": "1",
                "ROTA_RUNNER_MEMORY_MIB": "256",
                "ROTA_RUNNER_CONTAINER": "none",
            }
        if host == SERVICE:
            front = balancers.Front(service, [f"{address(one)}:{GATEWAY_PORT}" for one in GATEWAYS], kind="gateways")
            (self.folder / "haproxy.cfg").write_text(balancers.haproxy_text(front))
            return [balancers.find("haproxy"), "-db", "-f", "haproxy.cfg"], {}
        return [sys.executable, "-P", "-m", PROGRAM, self.folder / "acknowledged"], application


@contextmanager
def fleet(folder: Path, *, database_place: Path) -> Iterator[Fleet]:
    """Starts everything, and waits until it is ready. The programs' logs are beside `folder`."""
    if balancers.find("haproxy") is None:
        unavailable("haproxy", "haproxy is not installed")
    for name in ("gates", "objects", "acknowledged", *(f"records/{host}" for host in (*WORKERS, LONG, APP))):
        (folder / name).mkdir(parents=True)
    for producer in PRODUCERS:
        (folder / "acknowledged" / producer).touch()
    with ExitStack() as stack:
        hosts = stack.enter_context(network(PRIMARY, STANDBY, *WORKERS, LONG, *GATEWAYS, SERVICE, RUNNER, APP))
        servers = stack.enter_context(cluster(hosts, database_place))
        made = Fleet(hosts, servers, servers.primary, folder, stack)
        for host in (*GATEWAYS, *WORKERS, LONG):
            made.start(host)
        made.wait_until_ready(*GATEWAYS)
        made.start(SERVICE)
        made.start(RUNNER)
        made.wait_until_ready(*WORKERS, LONG, RUNNER)
        made.start(APP)
        yield made


async def _pool_credential(dsn):
    database = Database(Target(dsn), size=1)
    try:
        return str(await Devices(database).new_credential(overlap_s=0.0))
    finally:
        await database.stop()
