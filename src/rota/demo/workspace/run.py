"""The workspace demo: a handler writes, checks and renders a composition, and its runner is killed during the render.

The handler does not notice. Its workspace is rebuilt from the journal on the other runner, which renders the video.
"""

import asyncio
import os
import signal
from pathlib import Path
from typing import Any, Final
from uuid import UUID

from rich.console import Console

from rota.demo.progress import ProgressLine
from rota.demo.runners.deployment import TIMEOUT_S, Deployment, Processes, deploy
from rota.demo.workspace.handlers import KIND, make_app
from rota.formats.durations import measured
from rota.interfaces.workspaces import Workspace
from rota.io.cancellation import cancel_and_wait
from rota.io.clock import lease_clock
from rota.io.net.loopback import POLL_S
from rota.objects.io.from_settings import folder_of
from rota.runners import messages
from rota.runners.gateway.io.devices import Devices
from rota.runners.gateway.io.store import RunnerStore
from rota.runners.media.io.tools import Tools
from rota.runners.workspaces.io import development
from rota.settings import Settings

ORG: Final = "acme"
RUNNERS: Final = ("runner-1", "runner-2")
KILL_AT_PERCENT: Final = 10
FRAME_MS: Final = 40
"""Makes the render last ten seconds. Progress takes a few seconds to reach the database."""


async def run(*, folder: Path, console: Console, settings: Settings, tools: Tools, kill: bool) -> int:
    """Runs the demo with the settings from `prepare_image`, and returns the exit status.

    Raises:
        RunnerError: No sandbox works on this machine.
        EmbeddedError: PostgreSQL could not be started.
        JobFailed: The handler failed.
    """
    runtime = await development.find_runtime(settings, folder)
    console.print(f"Workspaces run in {runtime.name}, on the image {runtime.image.digest[:19]}.", highlight=False)
    try:
        async with deploy(
            folder, tools, runners=RUNNERS, shared=development.environ_for(settings, runtime)
        ) as deployment:
            status = await _Scenario(deployment, console).run(kill=kill)
    finally:
        await runtime.sweep()  # The killed runner would do this at its next start.
    advice = await asyncio.to_thread(development.how_to_delete, runtime.image, settings)
    console.print(advice, soft_wrap=True, markup=False, highlight=False)
    return status


class _Scenario:
    """The steps of the demo."""

    def __init__(self, deployment: Deployment, console: Console) -> None:
        self._deployment = deployment
        self._console = console
        self._app = make_app(deployment.settings, self._on_step)
        self._processes = Processes(deployment, self._app)
        self._workspace: Workspace | None = None

    async def run(self, *, kill: bool) -> int:
        async with self._app, self._processes.running():
            database = await self._app._database()
            jobs, credential = RunnerStore(database), str(await Devices(database).new_credential())
            for name in RUNNERS:
                self._processes.start(self._deployment.pool_runner(name, credential), restart=False)
            await self._processes.wait_for_runners(len(RUNNERS))
            self._print(f"A worker and a gateway are running, and {' and '.join(RUNNERS)} have connected.")

            job = await self._app.enqueue(KIND, {"frameMs": FRAME_MS if kill else 0}, tenant=ORG)
            following = asyncio.create_task(self._follow(jobs, kill=kill))
            try:
                result = await self._app.result(job.id, timeout_s=TIMEOUT_S)
            finally:
                await cancel_and_wait([following])
            runner, _ = await self._holder(jobs)
        await self._report(result, runner)
        if kill and not result["recoveries"]:
            self._print("The render ended before its runner could be killed. Run the demo again.")
            return 1
        return 0

    def _on_step(self, workspace: Workspace, text: str) -> None:
        self._workspace = workspace
        self._print(text)

    def _print(self, text: str) -> None:
        self._console.print(text, soft_wrap=True, markup=False, highlight=False)

    async def _holder(self, jobs: RunnerStore) -> tuple[str, float]:
        """Returns the runner that holds the workspace, and the percentage of the render that it has reported."""
        if self._workspace is None:
            return "", 0
        job = await jobs.job(UUID(self._workspace.job_id))
        name = next((name for name in RUNNERS if (job.runner_id or "").endswith(name)), "")
        progress = job.progress or {}
        return name, (progress.get("percent") or 0) if progress.get("stage") == "render" else 0

    async def _follow(self, jobs: RunnerStore, *, kill: bool) -> None:
        """Shows the progress of the render until it is cancelled, and kills the first runner."""
        with ProgressLine(self._console) as line:
            while True:
                runner, percent = await self._holder(jobs)
                if percent:
                    line.show(f"{runner} has rendered {percent:.0f}%", percent / 100)
                if kill and percent >= KILL_AT_PERCENT and (pid := self._processes.pid(runner)) is not None:
                    os.kill(pid, signal.SIGKILL)
                    self._print(f"Killed {runner} with SIGKILL, {percent:.0f}% into the render. Its workspace is gone.")
                    await self._wait_for_takeover(jobs, runner, line)
                    kill = False
                await asyncio.sleep(POLL_S)

    async def _wait_for_takeover(self, jobs: RunnerStore, killed: str, line: ProgressLine) -> None:
        killed_at, lease_s = lease_clock(), messages.DEAD_AFTER_S
        self._print(
            "The gateway cannot tell a crash from a network fault, after which the runner would continue. So it waits "
            f"until the runner's lease of {lease_s} s expires."
        )
        while (runner := (await self._holder(jobs))[0]) in ("", killed):
            waited_s = lease_clock() - killed_at
            line.show(f"Waiting for the lease of {killed}: {waited_s:.0f} s of about {lease_s} s", waited_s / lease_s)
            await asyncio.sleep(POLL_S)
        self._print(f"{runner} has taken over, {measured(lease_clock() - killed_at)} after the kill.")
        line.show(f"{runner} starts the render again", 0)

    async def _report(self, result: dict[str, Any], runner: str) -> None:
        for recovery in result["recoveries"]:
            self._print(
                f"Recovery: the workspace was rebuilt on {runner} in {measured(recovery['duration_s'])}, with "
                f"{recovery['files']} files from the journal. The {recovery['op']} was retried, and the task saw "
                "no error."
            )
        video = self._deployment.folder / "film.mp4"
        chunks = [chunk async for chunk in folder_of(self._deployment.settings).read(result["key"])]
        video.write_bytes(b"".join(chunks))
        self._print(f"Video from {runner}: {video}")
        self._print(f"Logs of all processes: {self._deployment.folder}")
