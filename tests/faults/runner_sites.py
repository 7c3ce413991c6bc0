"""A deployment for fault tests: gateways, load balancers, runners and an engine as processes, with short leases.

Each process can run in a network namespace; see `Place`.
"""

import asyncio
import base64
import itertools
import os
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import uuid4

import aiohttp

from rota.io.net.loopback import free_port
from rota.io.postgres.database import Database
from rota.runners.agent.io.identity import Identity, new_key, write_identity
from rota.runners.gateway.io.devices import Devices
from tests.faults.engine_program import SOCKET
from tests.faults.processes import ROOT
from tests.faults.runner_programs import TOKEN, Agent, Gateway, Place, here
from tests.faults.slot_sites import FAULTS_ROTA
from tests.faults.together import eventually
from tests.integration.programs import Program, running

LEASE_S = 18.0


class CallFailed(Exception):
    """A failed engine call. `name` is the exception's class and `reason` the gateway's reason."""

    def __init__(self, name: str, text: str, reason: str | None) -> None:
        super().__init__(f"{name}: {text}")
        self.name, self.reason = name, reason


@dataclass
class Op:
    """A requested `stage` op. Its id is also the name of the object that it downloads."""

    site: "RunnerSite"
    key: str
    answer: "asyncio.Task[Any]"

    async def began(self) -> None:
        """Waits until a runner has started the download."""
        await self.site.store("came", self.key)

    async def release(self) -> None:
        """Lets the store respond, so that the op can finish."""
        await self.site.store("go", self.key)

    async def done(self) -> Any:
        """Asserts that the op succeeds and returns its result."""
        found = await self.answer
        assert found["ok"], found
        return found["result"]

    async def fails(self) -> CallFailed:
        """Asserts that the call fails and returns the error."""
        try:
            found = await self.answer
        except CallFailed as error:
            return error
        raise AssertionError(f"it was answered: {found}")


@dataclass
class Session:
    """An engine's session, reached through the gateway URL `url`."""

    site: "RunnerSite"
    job_id: str
    session_id: str
    url: str
    store_host: str = "127.0.0.1"

    async def op(self, *, hold: bool = False, url: str | None = None, timeout_s: int = 100) -> Op:
        """Requests an op. With `hold`, it does not finish until `Op.release` is called."""
        key = f"op-{next(self.site.numbers)}"
        if hold:
            await self.site.store("hold", key)
        args = {"url": f"http://{self.store_host}:{self.site.store_port}/objects/{key}", "path": key, "maxBytes": 100}
        request = self.site.call(
            "op", self.session_id, op_id=key, op="stage", args=args, timeout_s=timeout_s, url=url or self.url
        )
        op = Op(self.site, key, asyncio.create_task(request))
        self.site.ops.append(op)
        return op

    async def assert_usable(self, *, url: str | None = None) -> None:
        """Asserts that the session can run an op."""
        await (await self.op(url=url)).done()

    async def job(self) -> dict[str, Any]:
        """Returns the job's row."""
        return await self.site.job(self.job_id)

    async def close(self) -> None:
        """Closes the session and waits until its job is done."""
        found = await self.site.call("op", self.session_id, op_id="close", op="close", args={}, timeout_s=60)
        assert found["ok"], found
        await self.reaches("done")

    async def owner_instance(self) -> str:
        """Returns the replica that the session's row names as its owner."""
        (row,) = await self.site.sql(
            "SELECT gateway_instance FROM rota.runner_sessions WHERE session_id = $1::text::uuid", self.session_id
        )
        return str(row["gateway_instance"])

    async def renewed(self) -> None:
        """Waits until a heartbeat renews the lease."""
        before = (await self.job())["lease_until"]

        async def later() -> bool:
            return bool((await self.job())["lease_until"] > before)

        await eventually(later, f"the lease of {self.job_id} is renewed")

    async def reaches(self, state: str) -> dict[str, Any]:
        """Waits until the job is in this state and returns its row."""

        async def reached() -> Any:
            row = await self.job()
            return row if row["state"] == state else None

        return dict(await eventually(reached, f"{self.job_id} is {state}"))


@dataclass
class RunnerSite:
    """The running processes, with methods to start more.

    Attributes:
        dsn: The database. It uses a Unix socket, so every namespace can reach it.
        folder: The folder for all files.
        url: The default gateway URL, usually a load balancer's.
        store_port: The port of the engine's object store.
    """

    dsn: str
    folder: Path
    stack: ExitStack
    database: Database
    url: str = ""
    store_port: int = 0
    ops: list[Op] = field(default_factory=list)
    numbers: "itertools.count[int]" = field(default_factory=lambda: itertools.count(1))
    _control: aiohttp.ClientSession | None = None

    def start(
        self, args: Sequence[str], *, name: str, place: Place = here, environ: dict[str, str] | None = None
    ) -> Program:
        """Starts a `rota` command with shortened leases."""
        return self.run([*FAULTS_ROTA, *args], name=name, place=place, environ=environ)

    def run(self, argv: Sequence[str], *, name: str, place: Place, environ: dict[str, str] | None = None) -> Program:
        """Starts a program that is stopped with the site."""
        paths = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
        base_environ = {"PYTHONPATH": paths, "FAULTS_LEASE_S": str(LEASE_S), **(environ or {})}
        name = f"{name}-{next(self.numbers)}"
        return self.stack.enter_context(running(place(argv), folder=self.folder, environ=base_environ, name=name))

    def gateway(self, *, place: Place = here, names: str = "127.0.0.1") -> Gateway:
        """Returns a replica that is not started yet. `names` are the host names that runners connect to."""
        return Gateway(self, free_port(), place, names)

    async def engine(self, *, host: str = "127.0.0.1", place: Place = here) -> None:
        """Starts the engine and its store."""
        argv = [sys.executable, "-P", "-m", "tests.faults.engine_program", str(self.folder), host, TOKEN]
        program = self.run(argv, name="engine", place=place)
        output = await asyncio.to_thread(program.says, "objects at")
        self.store_port = int(output.partition("objects at ")[2].split()[0])
        self._control = aiohttp.ClientSession(
            connector=aiohttp.UnixConnector(str(self.folder / SOCKET), limit=0),
            timeout=aiohttp.ClientTimeout(total=None),
        )

    async def desktop(self, org: str, name: str, *, url: str | None = None, place: Place = here) -> Agent:
        """Pairs a device, and starts it."""
        devices, (private, public) = Devices(self.database), new_key()
        device = await devices.pair(await devices.new_code(org, name), _raw(public), name=name)
        folder = self.folder / name
        write_identity(folder, Identity(url or self.url, device.device_id, org, name, private))
        return await self._launch(Agent(self, device.device_id, org, folder, url or self.url, {}, (), place))

    async def pool_runner(self, name: str, *, url: str | None = None, place: Place = here) -> Agent:
        """Starts a pool runner."""
        secret = {"ROTA_RUNNER_CREDENTIAL": str(await Devices(self.database).new_credential(overlap_s=600.0))}
        folder = self.folder / name
        return await self._launch(Agent(self, f"pool:{name}", "", folder, url or self.url, secret, ("--pool",), place))

    async def _launch(self, agent: Agent) -> Agent:
        agent.environ |= {
            "ROTA_RUNNER_GATEWAY": agent.url.replace("http", "ws"),
            "ROTA_RUNNER_NAME": agent.folder.name,
            "ROTA_RUNNER_STATE": str(agent.folder),
            "ROTA_RUNNER_FLOOR_MIB": "1",
            "ROTA_RUNNER_TLS": "development",
        }
        await agent.start()
        return agent

    async def session(
        self, org: str, *, target: str = "OrgRunner", url: str | None = None, store_host: str = "127.0.0.1", **body: Any
    ) -> Session:
        """Creates a job and returns its session once it runs. The runner reaches the store at `store_host`."""
        execution = str(uuid4())
        request = {
            "target": target,
            "orgId": org or "acme",
            "jobType": "video.compile",
            "executionId": execution,
            "stepId": "s",
            "iteration": 0,
            "purpose": "p",
            "spec": {"mode": "Reencode"},
        }
        job = await self.call("create", request | body, url=url)
        return await self.taken(job["jobId"], url=url, store_host=store_host)

    async def taken(
        self, job_id: str, *, attempt: int = 1, url: str | None = None, store_host: str = "127.0.0.1"
    ) -> Session:
        """Waits until a job runs in this attempt or a later one, and returns its session."""

        async def reached() -> Any:
            row = await self.job(job_id)
            found = await self.call("job", job_id, url=url)
            return found.get("sessionId") if found["state"] == "Running" and row["tries"] >= attempt else None

        return Session(self, job_id, await eventually(reached, f"a runner has {job_id}"), url or self.url, store_host)

    async def call(self, method: str, *args: Any, url: str | None = None, **options: Any) -> Any:
        """Calls a `GatewayClient` method in the engine. Raises `CallFailed` on an error."""
        body = {"method": method, "args": args, "options": options, "url": url or self.url}
        output = await self._post("call", body)
        if "error" in output:
            raise CallFailed(output["error"], output["text"], output["reason"])
        return output["value"]

    async def store(self, command: str, key: str) -> "Counter[str]":
        """Sends the store a control command and returns the request count of each object."""
        return Counter(await self._post(f"store/{command}/{key}", {}))

    async def job(self, job_id: str) -> dict[str, Any]:
        """Returns an open or ended job's row."""
        (row,) = await self.sql("SELECT * FROM rota.jobs WHERE id = $1::text::uuid", job_id) or await self.sql(
            "SELECT * FROM rota.ended_jobs WHERE id = $1::text::uuid", job_id
        )
        return row

    async def sql(self, text: str, *values: Any) -> list[dict[str, Any]]:
        """Runs a query and returns its rows."""
        return [dict(row) for row in await self.database.fetch(text, *values)]

    async def close(self) -> None:
        """Cancels the pending ops and closes the connection to the engine."""
        for op in self.ops:
            op.answer.cancel()
        await asyncio.gather(*(op.answer for op in self.ops), return_exceptions=True)
        if self._control is not None:
            await self._control.close()

    async def _post(self, path: str, body: Any) -> Any:
        assert self._control is not None, "the engine runs"
        async with self._control.post(f"http://engine/{path}", json=body) as answer:
            assert answer.status == 200, await answer.text()
            return await answer.json()


def _raw(public: str) -> bytes:
    return base64.urlsafe_b64decode(public + "==")
