"""The slots demo: two workers use three exec servers behind a real load balancer, and one exec server is killed.

Conversions fill the slots from the start. Previews arrive in bursts and are served first. The killed server's command
runs again on another server, and calls that were waiting there keep waiting at the others.
"""

import asyncio
import os
import shutil
import signal
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

import aiohttp
from rich.console import Console

from rota.app import App
from rota.demo.balancers import NAMES, Balancer, find
from rota.demo.files import remove_leftovers
from rota.demo.samples import make_samples
from rota.demo.slots.handlers import (
    CONVERSION,
    PREVIEW,
    PREVIEW_PRIORITY,
    Planned,
    exec_toml,
    make_app,
    plan,
    type_of,
)
from rota.demo.slots.status import Fleet, count_grants, job_of
from rota.demo.slots.view import LiveView, NoView, PlainView, View
from rota.errors import MediaError
from rota.formats.durations import measured
from rota.io.net.loopback import free_port
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.io.process.supervision.supervisor import Command, ProcessTree
from rota.model.ids import JobId
from rota.queue.io.store import Store
from rota.queue.job import ENDED, JobFilter, JobRow, State
from rota.runners.media.io.tools import find_tools
from rota.settings import Settings

EXEC_SERVERS: Final = 3
WORKERS: Final = 2
CONVERSIONS_MIN: Final = 12
POLL_S: Final = 0.1
BURSTS: Final = (0.1, 0.4, 0.7)
"""The shares of finished conversions at which a burst of previews is enqueued."""
KILL_AT_FINISHED_SHARE: Final = 0.25
KILL_AFTER_RUNNING_S: Final = 0.2
"""How long a command must have been running before its server is killed."""
TIMEOUT_S: Final = 1800.0


@dataclass(slots=True)
class Killed:
    """The exec server that was killed, and the job that it was running."""

    server: str
    job_id: str
    label: str


def _view_for(console: Console | None) -> View:
    if console is None:
        return NoView()
    return LiveView(console) if console.is_terminal else PlainView(console)


async def run(files: Sequence[Path], *, folder: Path, console: Console | None, ffmpeg: str | None) -> dict[str, Any]:
    """Runs the demo.

    Args:
        files: The media files to process. If there are none, samples are generated.
        folder: The folder for the database, the logs and the results.
        console: Where to display progress, or None for no display.
        ffmpeg: The value of the `ffmpeg` setting.

    Returns:
        A JSON-compatible summary, in which `ok` is true if every job succeeded.

    Raises:
        MediaError: An input or ffmpeg is unusable, or the demo's processes exited early.
        EmbeddedError: PostgreSQL could not be started.
        DatabaseError: A query failed.
        BalancerError: The load balancer could not be started.
    """
    tools = find_tools(ffmpeg)
    demo_folder = folder / "slots"
    results = demo_folder / "results"
    results.mkdir(parents=True, exist_ok=True)
    sources = [file.absolute() for file in files] or await make_samples(folder / "samples", tools=tools)
    types = {source: await type_of(source, tools) for source in sources}
    background, previews = plan(types, results, conversions=CONVERSIONS_MIN)
    (demo_folder / "exec.toml").write_text(await exec_toml(tools, scratch=demo_folder / "scratch"), encoding="utf-8")
    view = _view_for(console)
    with ExitStack() as stack:
        stack.callback(view.close)
        server = stack.enter_context(EmbeddedPostgres(folder / "postgres"))
        ports = {f"exec {number}": free_port() for number in range(1, EXEC_SERVERS + 1)}
        balancer = next((name for name in NAMES if find(name)), None)
        if balancer is None:
            addresses = ",".join(f"127.0.0.1:{port}" for port in ports.values())
            view.print_message(
                "Neither nginx nor HAProxy is installed, so the workers connect to each exec server directly."
            )
        else:
            servers = [f"127.0.0.1:{port}" for port in ports.values()]
            load_balancer = stack.enter_context(Balancer(balancer, demo_folder / balancer, servers))
            addresses = f"127.0.0.1:{load_balancer.port}"
            view.print_message(
                f"{EXEC_SERVERS} exec servers run behind {balancer}. The workers know only its address, {addresses}."
            )
        app = make_app(Settings(dsn=server.dsn))
        try:
            await migrate.up(app.target)
            store = await app._store()
            old_jobs = await store.page(JobFilter(states=(State.QUEUED, State.LEASED)), limit=10_000)
            await store.cancel([row.id for row in old_jobs], reason="Left by an earlier demo")
            tree = ProcessTree(_commands(server.dsn, addresses, ports, demo_folder), grace_s=10, restart=False)
            started_at = time.monotonic()
            scenario = _Scenario(
                app, store, tree=tree, fleet=Fleet(ports, {}), view=view, planned=[background, previews]
            )
            running = asyncio.create_task(tree.run())
            try:
                await scenario.watch(running)
            finally:
                tree.stop()
                await running
        finally:
            await app.stop()
        # A killed process leaves its temporary files behind.
        remove_leftovers(results)
        shutil.rmtree(demo_folder / "scratch", ignore_errors=True)
        summary = scenario.summary(time.monotonic() - started_at)
        return {"balancer": balancer, "results": str(results), **summary}


def _commands(dsn: str, addresses: str, ports: dict[str, int], demo_folder: Path) -> list[Command]:
    host = [sys.executable, "-m", "rota.demo.slots.host"]
    logs = [f"exec-{number}.log" for number in range(1, EXEC_SERVERS + 1)]
    commands = [
        Command(name, [*host, "exec", str(demo_folder / "exec.toml"), str(port)], log=demo_folder / log)
        for (name, port), log in zip(ports.items(), logs, strict=True)
    ]
    return commands + [
        Command(f"worker {number}", [*host, "worker", dsn, addresses], log=demo_folder / f"worker-{number}.log")
        for number in range(1, WORKERS + 1)
    ]


class _Scenario:
    """The main part of the demo: enqueues the jobs, displays their progress and kills one exec server."""

    def __init__(
        self, app: App, store: Store, *, tree: ProcessTree, fleet: Fleet, view: View, planned: list[list[Planned]]
    ) -> None:
        self._app, self._store, self._tree, self._fleet, self._view = app, store, tree, fleet, view
        self._background, self._previews = planned
        self._planned: dict[str, Planned] = {}
        self._ids: list[JobId] = []
        fleet.planned = self._planned
        self._bursts = list(BURSTS)
        self._rows: list[JobRow] = []
        self._workers: dict[str, str] = {}
        self._killed: Killed | None = None

    async def watch(self, running: asyncio.Task[int]) -> None:
        """Runs until all jobs have finished."""
        await self._enqueue(self._background, priority=0)
        self._view.print_message(f"Enqueued {len(self._background)} conversions as background work.")
        async with asyncio.timeout(TIMEOUT_S), aiohttp.ClientSession() as session:
            while True:
                self._update_worker_names()
                first, last = min(self._ids), max(self._ids)
                found = await self._store.show(first, last, limit=10 * len(self._ids))
                self._rows = sorted((row for row in found if str(row.id) in self._planned), key=lambda row: row.id)
                await self._fleet.poll(session, self._rows, self._workers)
                await self._next_burst()
                self._view.show(self._fleet, self._rows)
                if not self._bursts and len(self._rows) == len(self._planned) and self._all_ended():
                    return
                if self._killed is None and self._finished_share() >= KILL_AT_FINISHED_SHARE:
                    self._kill_one()
                if running.done():
                    raise MediaError(
                        "The demo's processes exited before the jobs were done. See the logs in its folder."
                    )
                await asyncio.sleep(POLL_S)

    def _update_worker_names(self) -> None:
        for number in range(1, WORKERS + 1):
            pid = self._tree.pid(f"worker {number}")
            if pid is not None:
                self._workers[str(pid)] = f"worker {number}"

    def _all_ended(self) -> bool:
        return all(row.state in ENDED for row in self._rows)

    def _finished_share(self) -> float:
        return sum(row.kind == CONVERSION and row.state in ENDED for row in self._rows) / len(self._background)

    async def _next_burst(self) -> None:
        if self._bursts and self._finished_share() >= self._bursts[0]:
            self._bursts.pop(0)
            await self._enqueue(self._previews, priority=PREVIEW_PRIORITY)
            self._view.print_message(f"Enqueued {len(self._previews)} previews with a higher priority.")

    async def _enqueue(self, planned: Sequence[Planned], *, priority: int) -> None:
        jobs = [self._app.new(job.kind, asdict(job.work), priority=priority) for job in planned]
        added = await self._app.enqueue_many(jobs)
        self._ids += [new.id for new in added]
        self._planned.update({str(new.id): job for new, job in zip(added, planned, strict=True)})

    def _kill_one(self) -> None:
        """Sends SIGKILL to an exec server that is running a conversion, if there is one."""
        for name in self._fleet.ports:
            pid = self._tree.pid(name)
            for call in self._fleet.running(name):
                plan = self._fleet.plan_of(call)
                if pid is None or plan is None or plan.kind != CONVERSION or call.for_s < KILL_AFTER_RUNNING_S:
                    continue
                os.kill(pid, signal.SIGKILL)
                self._fleet.dead.add(name)
                self._killed = Killed(name, job_of(call), plan.label)
                self._view.print_message(
                    f"Killed {name} (SIGKILL) while it ran {plan.label}. That command runs again on another exec "
                    "server, and waiting calls keep waiting at the others."
                )
                return

    def summary(self, elapsed_s: float) -> dict[str, Any]:
        """Returns the outcome of the demo as JSON-compatible data."""
        rows, fleet = self._rows, self._fleet
        latencies_by_kind = {
            kind: [_latency_s(row) for row in rows if row.kind == kind] for kind in (PREVIEW, CONVERSION)
        }
        return {
            "ok": all(row.state is State.DONE for row in rows),
            "jobs": len(rows),
            "done": sum(row.state is State.DONE for row in rows),
            "tried_again": sum(row.tries > 1 for row in rows),
            "elapsed_s": round(elapsed_s, 1),
            "median_s": {
                kind: round(statistics.median(latencies), 1)
                for kind, latencies in latencies_by_kind.items()
                if latencies
            },
            "killed": None if self._killed is None else asdict(self._killed),
            "commands": {name: fleet.succeeded(name) for name in fleet.ports},
            "grants": {by: count_grants(fleet.grants, by) for by in ("server", "worker", "kind")},
            "errors": [row.last_error for row in rows if row.state is not State.DONE],
        }


def _latency_s(row: JobRow) -> float:
    return (row.finished_at - row.created_at).total_seconds() if row.finished_at is not None else 0.0


def report(summary: dict[str, Any], console: Console) -> None:
    """Prints the summary that `run` returned."""

    def print_line(text: str) -> None:
        console.print(text, soft_wrap=True)

    print_line("")
    print_line(
        f"{summary['done']} of {summary['jobs']} jobs done in {measured(summary['elapsed_s'])}; "
        f"{summary['tried_again']} retried. Nothing is left running."
    )
    if killed := summary["killed"]:
        print_line(f"{killed['server']} was killed while it ran {killed['label']}.")
    print_line("Commands: " + _format_counts(summary["commands"]))
    print_line("Slots granted: " + _format_counts(summary["grants"]["worker"]))
    median = summary["median_s"]
    if PREVIEW in median and CONVERSION in median:
        print_line(
            f"Median time from enqueue to done: previews {measured(median[PREVIEW])}, conversions "
            f"{measured(median[CONVERSION])}. Previews have the higher priority, whichever worker runs them."
        )
    for error in summary["errors"]:
        print_line(f"Not done: {error}")
    print_line(f"\nResults: {summary['results']}")


def _format_counts(counts: dict[str, int]) -> str:
    return ", ".join(f"{count} on {name}" for name, count in counts.items()) + "."
