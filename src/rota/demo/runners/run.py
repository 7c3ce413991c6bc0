"""The runner demo: a gateway, a pool runner and a paired desktop run as separate processes and cut real videos.

Each runner first cuts one video. During a second, slow round the desktop is killed, and the pool runner is suspended
for longer than its lease. Both jobs are retried, and the runner that resumes is fenced: it can no longer affect its
job.
"""

import asyncio
import contextlib
import os
import secrets
import shutil
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from rota.app import App
from rota.demo.balancers import free_port
from rota.demo.runners.handlers import KIND, Cut, make_app
from rota.demo.samples import make_samples
from rota.durations import measured
from rota.errors import MediaError
from rota.ids import JobId
from rota.interfaces.sessions import Target
from rota.io.clock import lease_clock
from rota.io.logs import log
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.io.process.supervisor import Command, ProcessTree
from rota.io.terminal import print_table, state
from rota.objects.io.from_settings import folder_of
from rota.objects.store import ObjectStore
from rota.queue.job import JobRow, State
from rota.runners.client.io.http import GatewayClient
from rota.runners.gateway.io.devices import Devices
from rota.runners.media.io.tools import Tools, find_tools
from rota.settings import Settings
from rota.worker.io.worker import Worker

ORG: Final = "acme"
POLL_S: Final = 0.2
ONLINE_S: Final = 60.0
"""How long a runner may take to connect."""
SLEEP_S: Final = 50.0
"""Longer than the lease of 45 s, so that the suspended runner has lost its session when it resumes."""
TIMEOUT_S: Final = 300.0
ROTA: Final = (sys.executable, "-P", "-m", "rota.cli.main")


@dataclass(frozen=True, slots=True)
class Deployment:
    """Builds the commands of the demo's processes from their shared folder, settings and gateway key."""

    folder: Path
    settings: Settings
    key: str
    tools: Tools

    def environ(self, more: Mapping[str, str] | None = None) -> dict[str, str]:
        """Returns the environment variables of a child process."""
        return {"ROTA_LOG_FORMAT": "text", "ROTA_FFMPEG": str(self.tools.ffmpeg), **(more or {})}

    def gateway(self) -> Command:
        """Returns the command for the gateway, which also serves the object store."""
        settings = self.settings
        environ = {
            "ROTA_DSN": settings.require_dsn(), "ROTA_GATEWAY_TOKEN": settings.gateway_token or "",
            "ROTA_GATEWAY_KEY": self.key, "ROTA_OBJECTS": settings.objects or "",
            "ROTA_OBJECTS_URL": settings.objects_url or "",
        }  # fmt: skip
        return self._command("gateway", ["gateway", "--port", self.port], environ)

    def pool_runner(self, name: str, credential: str) -> Command:
        """Returns the command for a pool runner."""
        return self._command(
            name, ["runner", "run", "--pool"], self.runner(name) | {"ROTA_RUNNER_CREDENTIAL": credential}
        )

    def desktop(self, name: str) -> Command:
        """Returns the command for a paired runner."""
        return self._command(name, ["runner", "run"], self.runner(name))

    def runner(self, name: str) -> dict[str, str]:
        """Returns the settings of a runner, which has no database access."""
        return {
            "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{self.port}", "ROTA_RUNNER_NAME": name,
            "ROTA_RUNNER_STATE": str(self.folder / name), "ROTA_RUNNER_FLOOR_MIB": "64",
        }  # fmt: skip

    @property
    def port(self) -> str:
        """The gateway's port."""
        return (self.settings.gateway_url or "").rpartition(":")[2]

    def _command(self, name: str, argv: Sequence[str], environ: Mapping[str, str]) -> Command:
        return Command(name, [*ROTA, *argv], environ=self.environ(environ), log=self.folder / f"{name}.log")


async def run(*, folder: Path, console: Console, ffmpeg: str | None, kill: bool) -> int:
    """Runs the demo and returns the exit status, which is 0 if every job succeeded.

    Raises:
        MediaError: ffmpeg is missing, or the desktop could not be paired.
        EmbeddedError: PostgreSQL could not be started.
        DatabaseError: A query failed.
    """
    tools = find_tools(ffmpeg)
    folder = folder / "runners"
    for runner in ("pool-1", "pool-2", "desk-1"):
        shutil.rmtree(folder / runner, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    (video,) = await make_samples(folder.parent / "samples", count=1, tools=tools)
    with EmbeddedPostgres(folder / "postgres") as server, _log_to(folder / "worker.log"):
        url = f"http://127.0.0.1:{free_port()}"
        settings = Settings(
            dsn=server.dsn, gateway_url=url, gateway_token=secrets.token_hex(16), gateway_wait_s=TIMEOUT_S,
            objects=f"folder:{folder / 'objects'}", objects_url=f"{url}/objects",
        )  # fmt: skip
        deployment = Deployment(folder, settings, secrets.token_hex(32), tools)
        store = folder_of(settings)
        await store.write("uploads/film.mp4", video.read_bytes(), content_type="video/mp4")
        await migrate.up(App(settings=settings).target)
        async with make_app(settings) as app:
            return await _Scenario(deployment, app, store, console).run(kill=kill)


@contextlib.contextmanager
def _log_to(path: Path) -> Iterator[None]:
    """Sends this process's log to a file, because the demo makes tries fail on purpose."""
    with path.open("a", encoding="utf-8") as file:
        with contextlib.redirect_stderr(file):  # The log keeps the stream that is stderr during its setup.
            log.setup_as("text", "info")
        yield


class _Scenario:
    """The steps of the demo."""

    def __init__(self, deployment: Deployment, app: App, store: ObjectStore, console: Console) -> None:
        self._deployment = deployment
        self._app = app
        self._objects = store
        self._console = console
        self._trees: dict[str, tuple[ProcessTree, asyncio.Task[int]]] = {}
        self._jobs: dict[JobId, str] = {}
        self._results: dict[JobId, dict[str, Any]] = {}

    async def run(self, *, kill: bool) -> int:
        worker = self._app.worker()
        working = asyncio.create_task(worker.run())
        try:
            await self._run_steps(kill=kill)
        finally:
            for tree, _ in self._trees.values():
                tree.stop()
            await self._stop(worker, working)
            await asyncio.gather(*(task for _, task in self._trees.values()))
        return await self._report()

    async def _stop(self, worker: Worker, working: asyncio.Task[None]) -> None:
        worker.stop(now=True)
        await working

    async def _run_steps(self, *, kill: bool) -> None:
        deployment = self._deployment
        devices = Devices(await self._app.database())
        self._start(deployment.gateway())
        await self._wait_for_gateway()
        credential = str(await devices.new_credential())
        code = str(await devices.new_code(ORG, "desk-1"))
        self._print("The gateway is listening, and serves a folder as the object store.")
        self._start(deployment.pool_runner("pool-1", credential))
        await self._pair(code)
        self._start(deployment.desktop("desk-1"))
        await self._wait_for_runners(2)
        self._print(
            "Two runners have connected: pool-1 from the pool, and desk-1, a desktop paired with a one-time code."
        )
        await self._wait_for_results([await self._cut("CloudPool"), await self._cut("OrgRunner")])
        self._print("Each has downloaded, probed, cut and uploaded a video. Rota has verified and stored both outputs.")
        if kill:
            await self._inject_failures(credential)

    async def _inject_failures(self, credential: str) -> None:
        deployment = self._deployment
        pool_job, desktop_job = await self._cut("CloudPool", slowly=True), await self._cut("OrgRunner", slowly=True)
        await self._wait_for_progress([pool_job, desktop_job])
        suspended, killed = self._trees["pool-1"][0].pid("pool-1"), self._trees["desk-1"][0].pid("desk-1")
        assert suspended is not None and killed is not None, "both runners hold a session"
        os.kill(suspended, signal.SIGSTOP)
        os.kill(killed, signal.SIGKILL)
        suspended_at = lease_clock()
        self._print("During two more jobs, desk-1 was killed (it restarts) and pool-1 was suspended. Starting pool-2.")
        try:
            self._start(deployment.pool_runner("pool-2", credential))
            self._print("Both sessions are lost when their 45 s leases expire. Then both jobs are retried …")
            await self._wait_for_results([pool_job, desktop_job])
            await asyncio.sleep(max(0.0, SLEEP_S - (lease_clock() - suspended_at)))
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.kill(suspended, signal.SIGCONT)
        await self._wait_for_runners(3)
        self._print("pool-1 has resumed. It learns that its lease is lost, drops its session, and accepts new work.")

    def _print(self, text: str) -> None:
        self._console.print(text, soft_wrap=True)

    def _start(self, command: Command) -> None:
        tree = ProcessTree([command], grace_s=15)
        self._trees[command.name] = (tree, asyncio.create_task(tree.run()))

    async def _pair(self, code: str) -> None:
        with (self._deployment.folder / "desk-1.log").open("ab") as log:
            pairing = await asyncio.create_subprocess_exec(
                *ROTA, "runner", "pair", code, stdin=asyncio.subprocess.DEVNULL, stdout=log, stderr=log,
                env={**os.environ, **self._deployment.environ(self._deployment.runner("desk-1"))},
            )  # fmt: skip
            if await pairing.wait() != 0:
                raise MediaError(f"The desktop could not be paired. See {self._deployment.folder / 'desk-1.log'}.")

    async def _cut(self, target: Target, *, slowly: bool = False) -> JobId:
        number = len(self._jobs) + 1
        job = await self._app.enqueue(
            KIND, Cut("uploads/film.mp4", f"films/{number}.mp4", target, slowly=slowly), tenant=ORG
        )
        self._jobs[job.id] = target
        return job.id

    async def _row(self, job_id: JobId) -> JobRow:
        (row,) = await (await self._app.store()).show(job_id)
        return row

    async def _wait_for_results(self, jobs: Sequence[JobId]) -> None:
        for job_id in jobs:
            self._results[job_id] = await self._app.result(job_id, timeout_s=TIMEOUT_S)

    async def _wait_for_progress(self, jobs: Sequence[JobId]) -> None:
        """Waits until ffmpeg has reported progress for each of these jobs."""

        async def has_progress(job_id: JobId) -> bool:
            return '"fraction"' in str((await self._row(job_id)).progress)

        for job_id in jobs:
            await _until(partial(has_progress, job_id), timeout_s=TIMEOUT_S)

    async def _wait_for_gateway(self) -> None:
        async def is_listening() -> bool:
            with contextlib.suppress(OSError):
                _, writer = await asyncio.open_connection("127.0.0.1", int(self._deployment.port))
                writer.close()
                return True
            return False

        await _until(is_listening, timeout_s=ONLINE_S)

    async def _wait_for_runners(self, count: int) -> None:
        """Waits until `count` runners are connected."""
        client = GatewayClient(
            self._deployment.settings.gateway_url or "", token=self._deployment.settings.gateway_token
        )

        async def online() -> bool:
            return len((await client.runners())["runners"]) >= count

        try:
            await _until(online, timeout_s=ONLINE_S)
        finally:
            await client.close()

    async def _report(self) -> int:
        rows = [await self._row(job_id) for job_id in self._jobs]
        lines = []
        for row, target in zip(rows, self._jobs.values(), strict=True):
            result = self._results.get(row.id, {})
            took_s = None
            if row.started_at and row.finished_at:
                took_s = (row.finished_at - row.started_at).total_seconds()
            lines.append(
                (target, state(row.state), str(row.tries), str(result.get("key", "")), str(result.get("bytes", "")),
                 "" if took_s is None else measured(took_s))
            )  # fmt: skip
        print_table(("target", "state", "tries", "output", "bytes", "last try"), lines)
        leftovers = [key async for key in self._objects.keys("runner-")]
        self._print(f"Leftover staged objects: {len(leftovers)}. Logs of all processes: {self._deployment.folder}")
        return 0 if not leftovers and all(row.state is State.DONE for row in rows) else 1


async def _until(condition: Callable[[], Awaitable[bool]], *, timeout_s: float) -> None:
    async with asyncio.timeout(timeout_s):
        while True:
            if await condition():
                return
            await asyncio.sleep(POLL_S)
