"""`rota dev`: runs an embedded database, its migrations, a program's workers and the console, for local development."""

import asyncio
import contextlib
import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import Annotated

from rota.app import App
from rota.cli import django_project
from rota.cli.dev_program import DevProgram
from rota.cli.each_database import covered
from rota.cli.options import read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.reloader import Reloader
from rota.cli.runtime import cancel_on_signals, interrupt_on_signals, on_signals, run
from rota.cli.worker import LIST_OPTION, setup_logging, supervise, worker_commands, worker_tree
from rota.cli.worker_metrics import serve_metrics, stats_folder, stats_reader
from rota.formats.dsn import secrets_in
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.io.postgres.upgrade import Options
from rota.io.process.supervision.supervisor import Command, ProcessTree
from rota.io.terminal import out
from rota.settings import Settings
from rota.settings.databases import EMBEDDED
lazy from rota.cli.dev_compute import DevCompute
lazy from rota.console.hosting.io.development import KeyLogin, development_console

DEFAULT_FOLDER = ".rota"


def dev(  # noqa: PLR0917 - the options of a command
    program: Annotated[
        str | None,
        Argument(
            help="Your rota.App, as shop:app or shop.py. Default: the setting app. Without one, no workers run.",
            metavar="APP",
        ),
    ] = None,
    processes: Annotated[
        int, Option("--processes", min=1, max=64, help="The number of worker processes.", metavar="N")
    ] = 1,
    folder: Annotated[Path, Option("--folder", help="The database's data folder.", metavar="DIR")] = Path(
        DEFAULT_FOLDER
    ),
    dsn: Annotated[
        str | None, Option("--dsn", help="Use this database instead of an embedded one.", metavar="DSN")
    ] = None,
    console: Annotated[bool, Option("--console/--no-console", help="Serve the web console on loopback.")] = True,
    console_port: Annotated[
        int | None,
        Option(
            "--console-port",
            min=0,
            max=65_535,
            help="The console's port. Default: ROTA_CONSOLE_PORT or 8770, or a free port if that one is in use.",
            metavar="PORT",
        ),
    ] = None,
    reload: Annotated[
        bool, Option("--reload/--no-reload", help="Restart the workers when the code or the settings change.")
    ] = True,
    compute: Annotated[
        bool,
        Option(
            "--compute",
            help="Also run a gateway, a runner, a folder store and an exec server on loopback, for ctx.exec, "
            "ctx.session and ctx.workspace.",
        ),
    ] = False,
) -> None:
    """Start an embedded PostgreSQL, apply the migrations, and run a program's workers and the web console.

    The workers restart when a Python file, rota.toml or an env file changes. Ctrl-C stops everything.
    """
    name = django_project.program(read_settings().app) if program is None else program
    configured = django_project.development_settings(read_settings(dsn=dsn))
    address = None if configured.databases else configured.dsn or f"{EMBEDDED}{folder}"
    services, fixed = None, {}
    if compute:
        services = DevCompute(folder, configured)
        os.environ.update(fixed := services.environ)
        configured = django_project.development_settings(read_settings(dsn=dsn))
    # This reports errors in the program before a database is started.
    loaded = None if name is None else DevProgram(name, is_from_settings=program is None, dsn=address, fixed=fixed)
    app_settings = None if address else configured
    app = App(dsn=address, settings=app_settings) if loaded is None else loaded.app
    setup_logging(app, name)
    data_folder = Path(address.removeprefix(EMBEDDED)) if address and address.startswith(EMBEDDED) else None
    # A stop signal interrupts the blocking part of the startup, and cancels the rest.
    with contextlib.suppress(KeyboardInterrupt), contextlib.ExitStack() as stack:
        interrupt_on_signals()
        if services is not None:
            services.prepare(app.settings)
        running = _run(
            app,
            loaded,
            server=None if data_folder is None else stack.enter_context(EmbeddedPostgres(data_folder)),
            data_folder=data_folder,
            processes=processes,
            console=console,
            port=console_port,
            reload=reload,
            compute=services,
        )
        stack.callback(running.close)
        sys.exit(run(cancel_on_signals(running)))


async def _run(
    app: App,
    program: DevProgram | None,
    *,
    server: EmbeddedPostgres | None,
    data_folder: Path | None,
    processes: int,
    console: bool,
    port: int | None,
    reload: bool,
    compute: DevCompute | None,
) -> int:
    async with contextlib.AsyncExitStack() as stack:
        shared, login = False, None
        if server is not None:
            # Stop it while the event loop still handles signals, so that a second one cannot interrupt that.
            stack.callback(server.stop)
            app.override(dsn=server.dsn)
            shared = not server.owner
        else:
            # This stops the named databases that are embedded.
            stack.push_async_callback(app.stop)
        targets = [app.on(name).target for name in covered(app.settings)] or [app.target]
        options = Options(applied=lambda steps: out.print(migrate.describe(steps, app.settings.schema)))
        for target in targets:
            await migrate.up(target, options)
        if shared:
            out.print("Another process started the database in this folder, and stops it on exit.", soft_wrap=True)
        if compute is not None:
            await stack.enter_async_context(compute.running(app))
        # With nothing of its own to run, the command only prints the address.
        stays = program is not None or compute is not None or not shared
        if console and stays:
            stack.push_async_callback(app.stop)
            login = KeyLogin(app)
            link = await stack.enter_async_context(development_console(app, port=port, login=login))
            out.print(f"console: {link}", soft_wrap=True)
        if (task := asyncio.current_task()) and task.cancelling():
            return 0  # A library can swallow the cancellation.
        for target in targets:
            variable = "ROTA_DSN" if target.name is None else f"ROTA_DSN_{target.name.upper()}"
            line = f"database: {target.shown}" if secrets_in(target.dsn) else f"{variable}='{target.dsn}'"
            out.print(line, soft_wrap=True)
        if program is not None and reload:
            return await _run_reloading(program, processes=processes, data_folder=data_folder, login=login)
        if program is not None:
            folder = stack.enter_context(stats_folder(app.settings))
            commands = _commands(program, app.settings, count=processes, meters=folder)
            return await supervise(app, commands, meters=folder)
        if stays:
            await asyncio.Event().wait()  # until a signal cancels it
        return 0


def _commands(program: DevProgram, settings: Settings, *, count: int, meters: Path | None) -> list[Command]:
    """Returns the workers' commands, with the database that is running. They read named databases for themselves."""
    settings = settings if settings.databases else replace(settings, dsn=program.app.target.dsn)
    first, *others = worker_commands(program.name, count=count, settings=settings, meters=meters)
    return [replace(first, argv=[*first.argv, LIST_OPTION]), *others]


async def _run_reloading(
    program: DevProgram, *, processes: int, data_folder: Path | None, login: KeyLogin | None
) -> int:
    app = program.app
    # The console would validate payloads against outdated types, so it continues without handlers after a reload.
    without_handlers = App(settings=replace(app.settings, limits={}, fleet_limits={}))

    def workers(settings: Settings) -> ProcessTree:
        commands = _commands(program, settings, count=processes, meters=meters)
        return worker_tree(commands, settings, lifespan_hooks=max(1, len(app._hooks.lifespan)))

    async def renew() -> ProcessTree:
        nonlocal login
        if login is not None:
            await login.use(without_handlers)
            login = None
        return workers(program.reread_settings())

    with stats_folder(app.settings) as meters:
        reloader = Reloader(workers(app.settings), watcher=program.watcher(data_folder=data_folder), renew=renew)
        on_signals(reloader.stop)
        read_stats = stats_reader(app.settings, meters, living=lambda: reloader.pids)
        try:
            async with serve_metrics(app, read_stats):
                return await reloader.run()
        finally:
            await without_handlers.stop()
