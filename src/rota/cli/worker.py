"""`rota worker`: runs an application's handlers in one or more worker processes."""

import asyncio
import contextlib
import importlib
import json
import os
import re
import signal
import sys
import textwrap
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Annotated

from rota.app import App, ignored
from rota.cli import celery_flags, database_option
from rota.cli.each_database import covered
from rota.cli.exit_status import exiting_on_error
from rota.cli.health import ServiceHealth
from rota.cli.options import Dsn, Schema, load_app, read_settings, require_program
from rota.cli.parameters import Argument, Option
from rota.cli.runtime import on_signals, run
from rota.cli.worker_health import SOCKET_OPTION, WorkerHealth, follow_tree
from rota.cli.worker_metrics import retire_stats, serve_metrics, stats_folder, stats_reader, stats_recorder
from rota.cli.worker_restart import restart
from rota.contrib import celery_app
from rota.errors import SettingsError
from rota.io import terminal
from rota.io.logs import log
from rota.io.process import exit_hooks
from rota.io.process.cleanup import exit_guard, flush
from rota.io.process.forks import import_watch
from rota.io.process.forks.fork_safety import why_unsafe
from rota.io.process.supervision import ports
from rota.io.process.supervision.supervisor import (
    PORTS_OPTION,
    READY_OPTION,
    START_FAILED,
    Command,
    ProcessTree,
    with_forks,
)
from rota.io.process.system import signals
from rota.io.process.system.prctl import has_prctl
from rota.queue.declarations.queues import WEBHOOK_QUEUE, roles_of
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.settings import Settings
from rota.webhooks.io.kind import is_configured
from rota.worker import shutdown
from rota.worker.claiming.budget import concurrency_of
from rota.worker.io.children import fork_server
from rota.worker.io.hooks.lifespan import LifespanError
from rota.worker.io.leases.watchdog import PROGRAM

FORCE_SIGNAL = signal.SIGINT
"""The signal by which the supervisor forces its workers to stop. They have their own sessions, so a Ctrl-C in the
terminal does not reach them.
"""
KILL_AFTER_S = 20.0
"""How long after `stop_grace_s` a worker process may take to give back its jobs before it is killed."""
PARENT_POLL_S = 1.0
"""How often a worker checks that its supervisor is alive, on a system that sends no signal at its death."""
RECYCLE_OPTIONS = {
    "max_jobs_per_worker": "--max-jobs-per-worker",
    "max_memory_per_worker_mib": "--max-memory-per-worker",
    "max_jobs_per_child": "--max-jobs-per-child",
    "max_memory_per_child_mib": "--max-memory-per-child",
}
"""The option of each setting for recycling."""
LIST_OPTION = "--list-tasks"
"""Makes a supervised worker list the tasks, in place of a supervisor that may have imported older code."""


def worker(  # noqa: PLR0917 - the options of a command
    program: Annotated[
        str | None,
        Argument(
            help="Your rota.App or Celery app, as shop:app, shop.py:app or shop.py. Default: the setting app.",
            metavar="APP",
        ),
    ] = None,
    processes: Annotated[
        int,
        Option("--processes", min=1, max=64, help="The number of worker processes for each database.", metavar="N"),
    ] = 1,
    concurrency: Annotated[
        int | None,
        Option(
            "--concurrency",
            "-c",
            min=1,
            max=100_000,
            help="The most jobs that each worker process runs at once. By default, it runs up to 10 jobs of each task, "
            "and its plain functions share 20 slots.",
            metavar="N",
        ),
    ] = None,
    pool: Annotated[
        str | None,
        Option(
            "--pool",
            "-P",
            help="Where plain functions run: thread (the default), or process for one child process per CPU.",
            metavar="POOL",
        ),
    ] = None,
    alone: Annotated[
        bool, Option("--alone", help="Run one worker in this process, for use under your own supervisor.")
    ] = False,
    burst: Annotated[
        bool, Option("--burst", help="Exit when no job that this worker could run is due or running.")
    ] = False,
    queue: Annotated[
        list[str] | None,
        Option(
            "--queue",
            "--queues",
            "-Q",
            help="Run only the jobs of this queue. Can be repeated. Default: all queues.",
            metavar="NAME",
        ),
    ] = None,
    role: Annotated[
        list[str] | None,
        Option(
            "--role",
            help="Like --queue, but only for the tasks that are declared in this queue. Default: ROTA_ROLE.",
            metavar="NAME",
        ),
    ] = None,
    max_jobs_per_worker: Annotated[
        int | None,
        Option("--max-jobs-per-worker", min=1, help="Restart a worker process after N jobs.", metavar="N"),
    ] = None,
    max_memory_per_worker: Annotated[
        str | None,
        Option(
            "--max-memory-per-worker", help="Restart a worker process that uses more memory than this.", metavar="MIB"
        ),
    ] = None,
    max_jobs_per_child: Annotated[
        int | None,
        Option(
            "--max-jobs-per-child",
            "--max-tasks-per-child",
            min=1,
            help="Replace a child process after N jobs.",
            metavar="N",
        ),
    ] = None,
    max_memory_per_child: Annotated[
        str | None,
        Option(
            "--max-memory-per-child", help="Replace a child process that uses more memory than this.", metavar="MIB"
        ),
    ] = None,
    supervised: Annotated[bool, Option("--supervised", hidden=True)] = False,
    recycled: Annotated[bool, Option("--recycled", hidden=True)] = False,
    lists_tasks: Annotated[bool, Option(LIST_OPTION, hidden=True)] = False,
    meters: Annotated[Path | None, Option("--meters", hidden=True)] = None,
    ready_to: Annotated[int | None, Option(READY_OPTION, hidden=True)] = None,
    health_socket: Annotated[int | None, Option(SOCKET_OPTION, hidden=True)] = None,
    decided_ports: Annotated[str, Option(PORTS_OPTION, hidden=True)] = "{}",
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Run an application's jobs until stopped by a signal.

    SIGTERM, Ctrl-C or SIGHUP starts a graceful shutdown, which lets running jobs finish. A second SIGTERM or Ctrl-C
    requeues them immediately.

    Each worker is a separate process that is restarted if it exits. A worker exits on purpose when that is the only way
    to stop a blocked event loop or a thread. For a thread, it first lets its other jobs finish.

    With --burst, the command exits when the due jobs have run. It neither restarts a process that has crashed nor waits
    for an unavailable database.

    With a Celery app, the command also accepts most flags of celery worker, and warns about those that it ignores.
    """
    flush.use_line_buffering()
    restart_s = 0.0
    if recycled:
        restart_s = (before := read_settings()).start_s + before.lifespan_timeout_s
    service = ServiceHealth()
    health = WorkerHealth(service, ready_to=ready_to, restart_s=restart_s)
    # The application may change the working folder when it is imported.
    started_in = Path.cwd()
    limits = (max_jobs_per_worker, max_memory_per_worker, max_jobs_per_child, max_memory_per_child)
    with _sharing_ports(health, decided_ports) if supervised else service.opening(inherited=health_socket):
        observed = import_watch.watch()
        program = require_program(program)
        if supervised or recycled:
            # Use the settings of the supervisor or of the previous process, even if the application names another
            # database. They come from the environment, because a command line would expose passwords.
            inherited = read_settings()
            dsn, schema, role = inherited.dsn, inherited.schema, list(inherited.role)
        flags = _checked_limits(dict(zip(RECYCLE_OPTIONS, limits, strict=True)))
        queues = None if queue is None else ",".join(queue)
        _export_flags(dsn=dsn, schema=schema, role=",".join(role or ()), queue=queues, database=database_option.given)
        app = load_app(
            program,
            is_worker=True,
            dsn=dsn,
            schema=schema,
            role=role or None,
            queue=queues,
            concurrency=concurrency,
            pool=pool,
            **flags,
        )
        _ = app.settings  # They are loaded on first use.
    observed.end()
    if supervised:
        exit_guard.protect_parent()
    setup_logging(app, program)
    if not (supervised or recycled):
        _log_settings(app, pool=pool, child_memory=max_memory_per_child)
    if burst and not covered(app.settings):
        app.settings.require_dsn()  # With a health port, the next lines would wait for it.
    if not supervised:
        service.configure(app.settings, metrics_port=app.settings.metrics_port)
        # Report invalid settings once here, instead of in every worker process or after a wait for the database.
        app._taken()
        service.require_dsn(app.settings)
    if alone or not covered(app.settings):
        app.settings.require_dsn()
    if log.state.terminal is not None and (lists_tasks or not (supervised or recycled)):
        _list_tasks(app)
    _import_late_modules()
    if alone or supervised:
        _run_worker(app, program, health, supervised=supervised, meters=meters, started_in=started_in, burst=burst)
        return
    with stats_folder(app.settings) as folder:

        def in_fork(pipe: int) -> None:
            with exiting_on_error():
                ports.configure({})
                reports = WorkerHealth(ServiceHealth(), ready_to=pipe)
                _run_worker(app, program, reports, supervised=True, meters=folder, started_in=started_in, burst=burst)

        commands = worker_commands(program, count=processes, settings=app.settings, meters=folder, burst=burst)
        # A program may depend on the selected database while it is imported.
        unsafe = "the workers use different databases" if covered(app.settings) else why_unsafe(app.settings.fork)
        commands = with_forks(commands, in_fork, unsafe=unsafe)
        status = run(supervise(app, commands, meters=folder, health=service, burst=burst))
    exit_hooks.exit_with(status, ran_jobs=False)


@contextlib.contextmanager
def _sharing_ports(health: WorkerHealth, decided: str) -> Iterator[None]:
    """Lets the supervisor start this process again if the import in the block fails because a port is in use."""
    ports.configure({int(port): redirected for port, redirected in json.loads(decided).items()})
    try:
        yield
    except Exception as error:
        if ports.in_use(error) is None:
            raise
        exit_guard.protect_parent()
        exit_hooks.exit_with(_start_failed(error, health), ran_jobs=False)


def _start_failed(error: Exception, health: WorkerHealth) -> int:
    """Reports why the program could not start, and returns the exit status."""
    if not health.report_port(error):
        with contextlib.suppress(SystemExit):
            terminal.fail(str(error), status=START_FAILED)
    return START_FAILED


def _export_flags(**flags: str | None) -> None:
    """Puts options into the environment, for a program that reads its settings while it is imported."""
    os.environ.update({f"ROTA_{name.upper()}": value for name, value in flags.items() if value})


def _log_settings(app: App, *, pool: str | None, child_memory: str | None) -> None:
    """Logs where the settings came from, and the options of Celery that take no effect."""
    ignored.log_sources(app)
    if celery_app.is_loaded():
        for flag, reason in celery_flags.not_honoured(pool=pool, child_memory=child_memory):
            log.get_logger("rota.worker").warning("a Celery setting is not honoured", setting=flag, reason=reason)


def _list_tasks(app: App) -> None:
    """Lists the worker's queues, tasks and schedules on the terminal."""
    served = app._served()
    if served.queues is not None:
        log.show(f"queues: {', '.join(served.queues)}")
    # Every Celery app has built-in tasks, such as celery.chord.
    names = sorted(name for name in app._taken().keys() - (served.guests or ()) if not name.startswith("celery."))
    for line in textwrap.wrap(", ".join(names), break_long_words=False, break_on_hyphens=False):
        log.show(f"tasks: {line}")
    schedules = [(name, app._passes[name].schedule) for name in names if name in app._passes]
    if celery_app.is_loaded():
        from rota.contrib.celery import beat  # noqa: PLC0415 - needs Celery
        from rota.contrib.celery.worker import program  # noqa: PLC0415 - the import loads the selected app

        if beat.runs_in_workers(celery := program.node.app):
            schedules += [(name, entry.get("schedule")) for name, entry in celery.conf.beat_schedule.items()]
    for name, timing in schedules:
        log.show(f"schedule: {name} ({timing})")


def _import_late_modules() -> None:
    """Imports what every worker needs later, so that the forks share it."""
    for name in ("uvloop", "rota.app.before_fork", "rota.runners.journal.io.worker"):
        with contextlib.suppress(ImportError):
            importlib.import_module(name)


def _run_worker(
    app: App,
    program: str,
    health: WorkerHealth,
    *,
    supervised: bool,
    meters: Path | None,
    started_in: Path,
    burst: bool,
) -> None:
    """Makes this process, which has imported the program, a worker process."""
    # A process that imports the application again does not see the command-line options.
    os.environ.update(_environ_of(app.settings))
    fork_server.start(app.settings.fork, close=health.descriptors)
    metering = stats_recorder(app.settings, folder=meters, alone=not supervised)
    argv = _worker_argv(
        program, "--supervised" if supervised else "--alone", settings=app.settings, meters=meters, burst=burst
    )

    async def on_recycled(stop_requested: Callable[[], bool]) -> None:
        retire_stats(metering, folder=meters)
        await restart(
            lambda: [*argv, "--recycled", *health.hand_over()], folder=started_in, stop_requested=stop_requested
        )

    working = work(app, health, supervised=supervised, metering=metering, on_recycled=on_recycled, burst=burst)
    run(_exit_after(working, health))


def _checked_limits(limits: dict[str, int | str | None]) -> dict[str, int]:
    """Converts the recycling options that were given, as the settings would be."""
    given = {name: value for name, value in limits.items() if value is not None}
    return {name: getattr(read_settings(**given), name) for name in given}


def setup_logging(app: App, program: str | None) -> None:
    """Sets up logging after the application has been imported. `program` is its name on the command line."""
    modules = [program or "", *(handler.function.__module__ or "" for handler in app._handlers.values())]
    packages = {re.split(r"[.:]", module)[0] for module in modules}
    log.setup_for_program(app.settings.log_format, app.settings.log_level, packages=packages)


async def _exit_after(working: Awaitable[int], health: WorkerHealth) -> int:
    """Awaits an exit status, and exits while the event loop is still running.

    Closing the loop would wait indefinitely for threads that handlers started with `asyncio.to_thread`.
    """
    try:
        status = await working
    except LifespanError as error:
        status = _start_failed(error, health)
    finally:
        fork_server.stop_if_unused()
    await exit_hooks.outside_task(lambda: exit_hooks.exit_with(status))
    return status


def worker_commands(
    program: str, *, count: int, settings: Settings, meters: Path | None = None, burst: bool = False
) -> list[Command]:
    """Returns the commands that start `count` worker processes with the database, schema and role of `settings`.

    If there are several databases and none is selected, each gets as many. `meters` is the folder in which the workers
    store their metrics.
    """
    if names := covered(settings):
        return [
            replace(command, name=f"{command.name} of {name}")
            for name in names
            for command in worker_commands(
                program,
                count=count,
                settings=replace(settings, database=name),
                meters=meters and meters / name,
                burst=burst,
            )
        ]
    environ = _environ_of(settings)
    argv = _worker_argv(program, "--supervised", settings=settings, meters=meters, burst=burst)
    return [Command(f"worker {number}", argv, environ, ready_s=settings.start_s) for number in range(1, count + 1)]


def _worker_argv(program: str, mode: str, *, settings: Settings, meters: Path | None, burst: bool) -> list[str]:
    argv = [sys.executable, "-P", "-m", "rota.cli.main", "worker", mode, program, *celery_flags.argv()]
    argv += [f"{option}={limit}" for name, option in RECYCLE_OPTIONS.items() if (limit := getattr(settings, name))]
    argv += [f"--concurrency={places}"] if (places := concurrency_of(roles_of(settings), settings)) else []
    argv += [f"--pool={settings.pool}"]
    argv += ["--burst"] if burst else []
    argv += [f"--queue={name}" for name in settings.queue]
    argv += [] if settings.database is None else ["--database", settings.database]
    return argv if meters is None else [*argv, "--meters", str(meters)]


def _environ_of(settings: Settings) -> dict[str, str]:
    environ = {"ROTA_DSN": settings.dsn or "", "ROTA_SCHEMA": settings.schema, "ROTA_ROLE": ",".join(settings.role)}
    return environ if settings.database is None else {**environ, "ROTA_DATABASE": settings.database}


async def work(
    app: App,
    health: WorkerHealth,
    *,
    supervised: bool = False,
    metering: StatsRecorder | None = None,
    on_recycled: Callable[[Callable[[], bool]], Awaitable[None]] | None = None,
    burst: bool = False,
) -> int:
    """Runs one worker in this process until a signal stops it.

    Args:
        app: The application.
        health: Receives the worker's readiness. If it has a health port, the worker waits for its database.
        supervised: Whether a supervisor process forwards the signals.
        metering: Records metrics. Unless they are recorded for a supervisor, this process also serves them.
        on_recycled: Restarts the process when the worker has stopped for recycling. Its argument returns whether a
            signal has arrived since.
        burst: Stops the worker when nothing is due or running. It then does not wait for its database.
    """
    service, stopping = health.service, asyncio.Event()
    if service.has_port:
        on_signals(stopping.set)
    if burst:
        await app.start()
    elif not await service.wait_for_database(app.start, stopping):
        await app.stop()
        return 0
    if not app._handlers and not is_configured(app.settings):
        await _deliver_only_webhooks(app)
    this_worker = app.worker(ends_process=True, metering=metering)
    this_worker._set_burst(burst)
    signals.reset_signals_in_forks()
    (on_signals_of_parent if supervised else on_signals)(this_worker.stop)
    health.follow(this_worker)
    if stopping.is_set():
        this_worker.stop()
    async with serve_metrics(app, None if metering is None or metering.is_for_parent else metering.snapshot, service):
        await this_worker.run(wait_for_database=service.has_port and not burst)
    await app.stop()
    if this_worker.recycled and on_recycled is not None:
        await on_recycled(lambda: not this_worker.recycled)
    return 0


async def _deliver_only_webhooks(app: App) -> None:
    """Lets an app without handlers run if there are webhook targets. Otherwise its handlers were probably left out."""
    if not await app.webhooks.targets(limit=1):
        raise SettingsError(
            "This app has no tasks. Decorate a function with @app.task, "
            f"or pass --queue {WEBHOOK_QUEUE} for a worker that only delivers webhooks."
        )
    app.override(role=(WEBHOOK_QUEUE,))


def worker_tree(
    commands: list[Command], settings: Settings, *, lifespan_hooks: int = 1, burst: bool = False
) -> ProcessTree:
    """Returns a supervisor for these worker processes. Each lifespan hook extends the time that they have to start."""
    hooks_s = settings.lifespan_timeout_s * lifespan_hooks
    commands = [replace(command, ready_s=command.ready_s and command.ready_s + hooks_s) for command in commands]
    kill_s = unresponsive_s = settings.stop_grace_s + KILL_AFTER_S
    if not lifespan_hooks:
        unresponsive_s = shutdown.wait_s(
            kill_s, by_s=shutdown.UNRESPONSIVE_S, grace_s=settings.stop_grace_s, elapsed_s=0.0
        )
    return ProcessTree(
        commands, grace_s=kill_s, unresponsive_s=unresponsive_s, restart=not burst, hurry=FORCE_SIGNAL, outlives=PROGRAM
    )


async def supervise(
    app: App, commands: list[Command], *, meters: Path | None, health: ServiceHealth | None = None, burst: bool = False
) -> int:
    """Supervises worker processes until a signal stops them, and serves their combined metrics and readiness."""
    tree = worker_tree(commands, app.settings, lifespan_hooks=len(app._hooks.lifespan), burst=burst)
    on_signals(tree.stop)
    if health is not None:
        follow_tree(health, tree, app)
    if burst:
        tree.before_start = None  # It would wait for the database.
    async with serve_metrics(app, stats_reader(app.settings, meters, living=lambda: tree.pids), health):
        return await tree.run()


def on_signals_of_parent(stop: Callable[..., None]) -> None:
    """Calls `stop` on the first SIGTERM, and `stop(now=True)` on FORCE_SIGNAL, which only the supervisor sends.

    A service manager may signal every process of a service, so a worker can get SIGTERM from it and from the
    supervisor. SIGHUP is left to the supervisor.
    """
    loop, received = asyncio.get_running_loop(), asyncio.Event()

    def on_sigterm() -> None:
        if not received.is_set():
            received.set()
            stop()

    def watch_parent(parent: int) -> None:
        if os.getppid() == parent:
            loop.call_later(PARENT_POLL_S, watch_parent, parent)
        else:
            on_sigterm()

    if not has_prctl():
        watch_parent(os.getppid())
    loop.add_signal_handler(signal.SIGTERM, on_sigterm)
    loop.add_signal_handler(FORCE_SIGNAL, lambda: stop(now=True))
    loop.add_signal_handler(signal.SIGHUP, lambda: None)
