"""The queue demo: two workers process real media files, and one of them is killed during a job.

It needs no services. PostgreSQL runs from a folder, and ffmpeg comes from the system or from the `media` extra. The
demo leaves its files in that folder and no process running.
"""

import asyncio
import json
import os
import shlex
import signal
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn

from rota.app import App
from rota.demo.files import path_to_json, printable_path, remove_leftovers
from rota.demo.queue.handlers import KINDS, MediaJob, make_app, result_name
from rota.demo.queue.page import DemoPage, JobLine, MediaCard, render
from rota.demo.samples import make_samples
from rota.demo.view import LiveView, PlainView, View, fraction_of, rota_command, worker_of
from rota.errors import MediaError
from rota.formats.durations import measured
from rota.io.clock import lease_clock
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.io.process.supervision.supervisor import Command, ProcessTree
from rota.io.terminal import print_table, state
from rota.model.ids import SHORT_ID, JobId
from rota.queue.io.store import Store
from rota.queue.job import ENDED, JobFilter, JobRow, State
from rota.runners.media.io.tools import Tools, find_tools
from rota.settings import Settings

WORKERS: Final = 2
POLL_S: Final = 0.15
KILL_AT_PROGRESS: Final = 0.1
"""The progress that a transcode must have before its worker is killed, so that the restart is visible."""
KILL_AT_FINISHED_SHARE: Final = 0.5
"""The share of finished jobs from which any busy worker is killed."""
TIMEOUT_S: Final = 1800.0
IDS_WIDTH: Final = 100
"""The terminal width from which the final table includes job ids."""


@dataclass(frozen=True, slots=True)
class Planned:
    """One job of the demo: the number and path of its input, its kind, and the name of its output."""

    number: int
    source: Path
    kind: str
    out: str


async def run(files: Sequence[Path], *, folder: Path, console: Console, ffmpeg: str | None, kill: bool) -> int:
    """Runs the demo and returns the exit status, which is 0 if every job succeeded.

    Raises:
        MediaError: An input or ffmpeg is missing, or the workers exited early.
        EmbeddedError: PostgreSQL could not be started.
        DatabaseError: A query failed.
    """
    given = [_check_input(file) for file in files]
    tools = find_tools(ffmpeg)
    results = folder / "results"
    results.mkdir(parents=True, exist_ok=True)
    sources = given or await _samples(folder / "samples", tools=tools, console=console)
    with EmbeddedPostgres(folder / "postgres") as server:
        settings = Settings(dsn=server.dsn)
        app = make_app(settings, tools=tools)
        try:
            await migrate.up(app.target)
            await _cancel_old_jobs(await app._store())
            started_at = lease_clock()
            planned = await _enqueue(app, sources, results)
            counted = f"{len(sources)} {'file' if len(sources) == 1 else 'files'}"
            console.print(f"Enqueued {len(planned)} jobs for {counted} in one transaction.", soft_wrap=True)
            tree = ProcessTree(_commands(server.dsn, tools, folder), grace_s=10, restart=False)
            running = asyncio.create_task(tree.run())
            try:
                workers, rows = await _watch(
                    await app._store(), planned, tree=tree, running=running, console=console, kill=kill
                )
            finally:
                tree.stop()
                await running
            elapsed_s = lease_clock() - started_at
        finally:
            await app.stop()
    # A killed worker leaves its temporary files behind.
    remove_leftovers(results)
    page = _page(planned, rows, workers=workers, elapsed_s=elapsed_s)
    (results / "index.html").write_text(render(page), encoding="utf-8")
    _report(planned, rows, workers=workers, elapsed_s=elapsed_s, folder=folder, console=console)
    return 0 if all(row.state is State.DONE for row in rows) else 1


def _check_input(file: Path) -> Path:
    if not file.is_file():
        raise MediaError(f"{printable_path(file)} is not a file. Pass media files, or none to use generated samples.")
    return file.absolute()


async def _samples(folder: Path, *, tools: Tools, console: Console) -> list[Path]:
    with Progress(
        TextColumn("Creating sample files"),
        BarColumn(),
        TextColumn("{task.percentage:>3.0f} %"),
        console=console,
        transient=True,
        disable=not console.is_terminal,
    ) as bar:
        task = bar.add_task("samples", total=1.0)

        async def report(fraction: float) -> None:
            bar.update(task, completed=fraction)

        return await make_samples(folder, tools=tools, progress=report)


async def _cancel_old_jobs(store: Store) -> None:
    """Cancels the jobs that an interrupted demo left in the queue."""
    old_jobs = await store.page(JobFilter(states=(State.QUEUED, State.LEASED)), limit=10_000)
    await store.cancel([row.id for row in old_jobs], reason="Left by an earlier demo")


async def _enqueue(app: App, sources: Sequence[Path], results: Path) -> dict[JobId, Planned]:
    planned = [
        Planned(number, source, kind, result_name(source, number=number, kind=kind))
        for number, source in enumerate(sources, start=1)
        for kind in KINDS
    ]
    jobs = [
        app.new(plan.kind, MediaJob(path_to_json(plan.source), str(results / plan.out) if plan.out else ""))
        for plan in planned
    ]
    database = await app._database()
    async with database.acquire() as conn, conn.transaction():
        added = await app.enqueue_many(jobs, conn=conn)
    return {new.id: plan for new, plan in zip(added, planned, strict=True)}


def _commands(dsn: str, tools: Tools, folder: Path) -> list[Command]:
    argv = [sys.executable, "-m", "rota.demo.queue.worker", dsn, str(tools.ffmpeg), str(tools.ffprobe)]
    return [Command(f"worker {n}", argv, log=folder / f"worker-{n}.log") for n in range(1, WORKERS + 1)]


async def _watch(
    store: Store,
    planned: Mapping[JobId, Planned],
    *,
    tree: ProcessTree,
    running: asyncio.Task[int],
    console: Console,
    kill: bool,
) -> tuple[dict[str, str], list[JobRow]]:
    """Displays the jobs until all have finished, and kills one worker along the way."""
    workers: dict[str, str] = {}
    files = {str(job_id): printable_path(plan.source.name) for job_id, plan in planned.items()}
    view: View = (LiveView if console.is_terminal else PlainView)(console, files, workers)
    first, last = min(planned), max(planned)
    interrupted: set[JobId] = set()
    try:
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                for number in range(1, WORKERS + 1):
                    pid = tree.pid(f"worker {number}")
                    if pid is not None:
                        workers[str(pid)] = f"worker {number}"
                found = await store.show(first, last, limit=10 * len(planned))
                rows = sorted((row for row in found if row.id in planned), key=lambda row: row.id)
                view.show(rows)
                if all(row.state in ENDED for row in rows):
                    return workers, rows
                if kill and not interrupted:
                    interrupted = _kill_one(rows, workers=workers, tree=tree, view=view)
                if running.done():
                    raise MediaError(
                        "Both workers exited before the jobs were done. See their logs in the demo's folder."
                    )
                await asyncio.sleep(POLL_S)
    finally:
        view.close()


def _kill_one(rows: Sequence[JobRow], *, workers: Mapping[str, str], tree: ProcessTree, view: View) -> set[JobId]:
    """Sends SIGKILL to a worker whose transcode is well under way, if any. Returns the jobs that it was running."""
    late = sum(row.state in ENDED for row in rows) >= KILL_AT_FINISHED_SHARE * len(rows)
    busy = [row for row in rows if row.state is State.LEASED and worker_of(row, workers)]
    candidates = [row for row in busy if row.kind == "transcode" and fraction_of(row) >= KILL_AT_PROGRESS] or (
        busy if late else []
    )
    if not candidates:
        return set()
    name = worker_of(candidates[0], workers)
    pid = tree.pid(name)
    if pid is None:
        return set()
    os.kill(pid, signal.SIGKILL)
    held = [row for row in busy if worker_of(row, workers) == name]
    kinds = ", ".join(row.kind.replace("_", " ") for row in held)
    view.print_message(f"Killed {name} (SIGKILL) while it ran: {kinds}. The other worker retries those jobs.")
    return {row.id for row in held}


def _page(
    planned: Mapping[JobId, Planned], rows: Sequence[JobRow], *, workers: Mapping[str, str], elapsed_s: float
) -> DemoPage:
    started_at = min(row.created_at for row in rows)
    cards = []
    for number in sorted({plan.number for plan in planned.values()}):
        own = [row for row in rows if planned[row.id].number == number]
        results_by_kind = {row.kind: json.loads(row.result) if row.result else None for row in own}
        outputs = {
            row.kind: planned[row.id].out
            for row in own
            if row.state is State.DONE and planned[row.id].out and "skipped" not in (results_by_kind[row.kind] or {})
        }
        lines = [
            JobLine(
                kind=row.kind.replace("_", " "),
                state=row.state,
                tries=row.tries,
                worker=worker_of(row, workers) or None,
                started_s=None if row.started_at is None else (row.started_at - started_at).total_seconds(),
                duration_s=_duration_s(row),
                note=_note(row, results_by_kind[row.kind]),
            )
            for row in own
        ]
        cards.append(
            MediaCard(
                name=planned[own[0].id].source.name,
                jobs=lines,
                probe=results_by_kind["probe"],
                loudness=results_by_kind["loudness"],
                sheet=outputs.get("contact_sheet"),
                waveform=outputs.get("waveform"),
                media=outputs.get("transcode"),
                error=next((row.last_error for row in own if row.state is State.FAILED), None),
            )
        )
    retried = sum(row.tries > 1 for row in rows)
    notes = [f"One worker was killed during the demo. Jobs retried: {retried}."] if retried else []
    return DemoPage(
        title="Rota demo", cards=cards, workers=sorted(set(workers.values())), elapsed_s=elapsed_s, notes=notes
    )


def _duration_s(row: JobRow) -> float | None:
    if row.started_at is None or row.finished_at is None:
        return None
    return (row.finished_at - row.started_at).total_seconds()


def _note(row: JobRow, result: Any) -> str | None:
    if row.state is not State.DONE:
        return row.last_error
    return result.get("skipped") if isinstance(result, dict) else None


def _report(
    planned: Mapping[JobId, Planned],
    rows: Sequence[JobRow],
    *,
    workers: Mapping[str, str],
    elapsed_s: float,
    folder: Path,
    console: Console,
) -> None:
    console.print()
    # The jobs were enqueued together, so truncated ids would all look the same.
    ids = console.width >= IDS_WIDTH
    print_table(
        (*(("job",) if ids else ()), "task", "file", "state", "tries", "time", "worker", "result"),
        [
            (
                *((str(row.id)[:SHORT_ID],) if ids else ()),
                row.kind.replace("_", " "),
                printable_path(planned[row.id].source.name),
                state(row.state),
                str(row.tries),
                measured(duration_s) if (duration_s := _duration_s(row)) is not None else "",
                worker_of(row, workers),
                _result_summary(row),
            )
            for row in rows
        ],
        right=("tries", "time"),
    )
    done, retried = sum(row.state is State.DONE for row in rows), sum(row.tries > 1 for row in rows)
    console.print()
    console.print(
        f"{done} of {len(rows)} jobs done in {measured(elapsed_s)}"
        + (f"; {retried} retried after a worker was killed" if retried else "")
        + ". Nothing is left running.",
        soft_wrap=True,
    )
    page = folder / "results" / "index.html"
    rota, dsn = rota_command(), shlex.quote(f"embedded:{folder / 'postgres'}")
    example = next((row for row in rows if row.tries > 1), rows[0])
    console.print(f"\nResults: {page}\n\nNext steps:", soft_wrap=True)
    for command in (
        f"{rota} jobs list --dsn {dsn}",
        f"{rota} jobs show {str(example.id)[:18]} --dsn {dsn}",
        f"{rota} dev --folder {shlex.quote(str(folder / 'postgres'))}",
    ):
        console.print(f"  {command}", soft_wrap=True)


def _result_summary(row: JobRow) -> str:
    """Summarizes a job's result in a few words."""
    result = json.loads(row.result) if row.result else {}
    if row.state is not State.DONE:
        return row.last_error or ""
    if "skipped" in result:
        return str(result["skipped"])
    match row.kind:
        case "probe":
            return ", ".join(result["codecs"])
        case "loudness" if result["integrated_lufs"] is not None:
            return f"{result['integrated_lufs']:.1f} LUFS"
        case "loudness":
            return "too short or too quiet"
        case _ if result.get("width"):
            return f"{result['width']}×{result['height']}, {result['size_bytes'] / 1000:,.0f} kB"
        case _ if result.get("size_bytes"):
            return f"{result['size_bytes'] / 1000:,.0f} kB"
    return ""
