"""The pipeline demo: a job splits a video, its children encode the parts, and it joins them and waits for an approval.

Workers are killed during a child's step, during the parent's step and during the wait. The demo needs no services, and
leaves its files in a folder and no process running.
"""

import asyncio
import contextlib
import os
import shlex
import shutil
import signal
import sys
from pathlib import Path
from typing import Final

from rich.console import Console

from rota.app import App
from rota.demo.files import check_input, printable_path, remove_leftovers
from rota.demo.pipeline.evidence import CallLog
from rota.demo.pipeline.handlers import APPROVAL, PART, PIPELINE, Approval, make_app
from rota.demo.pipeline.report import check_steps, check_video
from rota.demo.pipeline.video import PUBLISHED, WORK, Editor, Video
from rota.demo.progress import ProgressLine
from rota.demo.samples import make_samples
from rota.demo.view import fraction_of, rota_command
from rota.errors import MediaError
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.io.process.supervision.supervisor import Command, ProcessTree
from rota.model.ids import JobId
from rota.queue.io.store import Store
from rota.queue.job import ENDED, JobFilter, State
from rota.queue.steps import Step, StepState, StepType
from rota.runners.media.io.tools import Tools, find_tools
from rota.settings import Settings

WORKERS: Final = ("worker-1", "worker-2")
DEADLY_STEPS: Final = ("encode", "concat")
"""The first call of each of these steps kills its worker."""
POLL_S: Final = 0.2


async def run(file: Path | None, *, folder: Path, console: Console, ffmpeg: str | None, kill: bool) -> int:
    """Runs the demo and returns the exit status, which is 0 if the video is complete and no finished step ran again.

    Raises:
        MediaError: The input or ffmpeg is unusable, or a worker cannot start.
        EmbeddedError: PostgreSQL could not be started.
        JobFailed: The pipeline failed.
    """
    tools, own = find_tools(ffmpeg), folder / "pipeline"
    file = file or (await make_samples(folder / "samples", count=1, tools=tools))[0]
    source = await Video.of(check_input(file, out=own / PUBLISHED), tools)
    with EmbeddedPostgres(folder / "postgres") as server:
        app = make_app(Settings(dsn=server.dsn), Editor(own, tools))
        await migrate.up(app.target)
        async with app:
            store = await app._store()
            old = await store.page(JobFilter(kinds=(PIPELINE, PART), states=(State.QUEUED, State.LEASED)), limit=1000)
            await store.cancel([row.id for row in old], reason="Left by an earlier demo")
            job = await app.enqueue(PIPELINE, source)
            workers = ProcessTree(_commands(server.dsn, own, tools, kill=kill), grace_s=10)
            scenario = _Scenario(app, store, job.id, workers=workers, calls=CallLog(own), console=console)
            scenario.print(f"Enqueued a pipeline for {printable_path(file.name)}, and starting {len(WORKERS)} workers.")
            await scenario.play(own, kill=kill)
            video = own / await app.result(job, timeout_s=10)
    scenario.print(f"\nThe pipeline's task ran {scenario.runs} times, each time from its first line.")
    scenario.print(f"The workers logged each call of a step in {scenario.calls.path}:\n")
    ran_once = check_steps(scenario.steps, scenario.names, scenario.calls.read())
    is_complete = await check_video(video, source, tools)
    dsn = shlex.quote(f"embedded:{folder / 'postgres'}")
    scenario.print(f"\nVideo: {video}\nTimeline: {rota_command()} jobs show {job.id} --dsn {dsn}")
    return 0 if ran_once and is_complete else 1


def _commands(dsn: str, folder: Path, tools: Tools, *, kill: bool) -> list[Command]:
    args = [dsn, str(folder), str(tools.ffmpeg), str(tools.ffprobe), *(DEADLY_STEPS if kill else ())]
    return [
        Command(name, [sys.executable, "-m", "rota.demo.pipeline.worker", name, *args], log=folder / f"{name}.log")
        for name in WORKERS
    ]


class _Scenario:
    """Follows the pipeline through its stored steps, and approves its video.

    Attributes:
        names: What the demo calls the pipeline's job and each child.
        steps: The stored steps of these jobs.
        runs: How often the pipeline's handler has started.
    """

    def __init__(
        self, app: App, store: Store, job_id: JobId, *, workers: ProcessTree, calls: CallLog, console: Console
    ) -> None:
        self._app, self._store, self._job_id, self._workers, self._console = app, store, job_id, workers, console
        self._printed: set[object] = set()
        self.calls = calls
        self.names = {job_id: PIPELINE}
        self.steps: dict[JobId, list[Step]] = {}
        self.runs = 0

    def print(self, text: str) -> None:
        self._console.print(text, soft_wrap=True, markup=False, highlight=False)

    async def play(self, folder: Path, *, kill: bool) -> None:
        """Runs the workers until the pipeline has ended."""
        (folder / WORK).mkdir(parents=True, exist_ok=True)
        self.calls.path.write_bytes(b"")
        running = asyncio.create_task(self._workers.run())
        try:
            with ProgressLine(self._console) as line:
                while not await self._update(line, kill=kill):
                    if running.done():
                        raise MediaError(f"The workers exited before the pipeline ended. See their logs in {folder}.")
                    await asyncio.sleep(POLL_S)
        finally:
            self._workers.stop()
            await running
            shutil.rmtree(folder / WORK, ignore_errors=True)
            remove_leftovers(folder)

    async def _update(self, line: ProgressLine, *, kill: bool) -> bool:
        """Prints what has happened since the last call. Returns whether the pipeline has ended."""
        (job,) = await self._store.show(self._job_id)
        steps = self.steps[job.id] = (await self._store.steps.load(job.id)).steps
        children = {step.child_id: step.name for step in steps if step.child_id is not None}
        self.names |= children
        for child_id in children:
            self.steps[child_id] = (await self._store.steps.load(child_id)).steps
        self._print_news()

        parts = [row for child_id in children for row in await self._store.show(child_id)]
        if (done := sum(part.state is State.DONE for part in parts)) < len(parts):
            encoded = done + sum(fraction_of(part) for part in parts if part.state is State.LEASED)
            line.show(f"{done} of {len(parts)} parts are encoded", encoded / len(parts))
        elif job.state not in ENDED:
            activity = "is running" if job.state is State.LEASED else "waits for a worker"
            line.show(f"The pipeline {activity}", fraction_of(job))
        self.runs = job.lease_epoch
        awaits_approval = any(step.name == APPROVAL and step.state is StepState.WAITING for step in steps)
        if awaits_approval and job.state is State.QUEUED and self._is_new(APPROVAL):
            await self._approve(kill=kill)
        return job.state in ENDED

    def _print_news(self) -> None:
        events = [(job_id, step) for job_id, steps in self.steps.items() for step in steps]
        for job_id, step in sorted(events, key=lambda event: _time_of(event[1])):
            if self._is_new((job_id, step.name, step.state)):
                self.print(f"  {self.names[job_id]}: {_describe(step)}")
        for call in self.calls.read():
            if call.killed and call.job_id in self.names and self._is_new(call):
                self.print(
                    f"Killed {call.worker} with SIGKILL during the step {call.step!r} of {self.names[call.job_id]}. "
                    "That job continues on another worker."
                )

    def _is_new(self, event: object) -> bool:
        is_new = event not in self._printed
        self._printed.add(event)
        return is_new

    async def _approve(self, *, kill: bool) -> None:
        if kill:
            for pid in self._workers.pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self.print("Killed all workers with SIGKILL. A waiting job needs none, and new ones are starting.")
        await self._app.signal(self._job_id, APPROVAL, Approval(by="the demo"))
        self.print("Sent the approval.")


def _time_of(step: Step) -> float:
    time = step.ended_at or step.started_at
    return 0.0 if time is None else time.timestamp()


def _describe(step: Step) -> str:
    match step.type, step.state:
        case StepType.SPAWN, _:
            return f"spawned {step.name}"
        case StepType.JOIN, StepState.WAITING:
            return "waits for its children without holding a slot"
        case StepType.JOIN, _:
            return "has the results of its children"
        case StepType.WAIT, StepState.WAITING:
            return f"waits for the signal {step.name!r} without holding a slot"
        case StepType.WAIT, StepState.DONE:
            return f"received the signal {step.name!r}"
        case _, StepState.DONE:
            return f"finished the step {step.name!r}"
        case _:
            return f"the step {step.name!r} failed: {step.error}"
