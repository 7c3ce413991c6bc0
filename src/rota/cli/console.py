"""`rota console`: serves the web console and the admin API."""

import asyncio
import contextlib
from dataclasses import replace
from typing import Annotated, Any

import click
from click.exceptions import Exit

from rota.app import App, ignored
from rota.cli import messages
from rota.cli.health import ServiceHealth
from rota.cli.options import Dsn, Schema, load_app, program_name, read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.runtime import on_signals, run
from rota.cli.worker import setup_logging
from rota.console import Console
from rota.console.accounts.io.provider import provider_of
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.records import first_account_command
from rota.console.database_names import accounts_name, shown_names
from rota.console.hosting.io.server import serve
from rota.errors import DatabaseAway, RotaError, SettingsError
from rota.io import terminal
from rota.io.cancellation import cancel_and_wait
from rota.io.logs.sources import log_sources
from rota.io.net.server import is_loopback
from rota.settings import Settings
from rota.settings.fields import CHECKS

RETRY_S = 2.0
"""The interval between attempts to reach a database that is unavailable at startup."""


def _option(name: str, metavar: str, help: str) -> Any:
    """Declares the option that overrides the setting `console_<name>`, and is validated like it."""
    setting = f"console_{name.replace('-', '_')}"

    def parse(text: str) -> Any:
        try:
            return CHECKS[setting](text)
        except ValueError as error:
            raise click.BadParameter(f"{text!r}: {error}.") from None

    default = getattr(Settings(), setting)
    help += f" Default: ROTA_{setting.upper()}{f', or {default}' if default else ''}."
    return Option(f"--{name}", type=parse, help=help, metavar=metavar)


def console(  # noqa: PLR0917 - the options of a command
    program: Annotated[
        str | None,
        Argument(
            help="Your rota.App, as shop:app or shop.py. With it, the console validates the payloads that you enqueue. "
            "Default: the setting app.",
            metavar="APP",
        ),
    ] = None,
    host: Annotated[str | None, _option("host", "HOST", "The address to listen on.")] = None,
    port: Annotated[int | None, _option("port", "PORT", "The port; 0 picks a free one.")] = None,
    prefix: Annotated[str | None, _option("prefix", "PATH", "The path prefix behind a proxy, such as /rota.")] = None,
    cert: Annotated[str | None, _option("cert", "FILE", "A TLS certificate, to serve HTTPS.")] = None,
    cert_key: Annotated[str | None, _option("cert-key", "FILE", "The certificate's private key.")] = None,
    trusted_proxies: Annotated[
        str | None, _option("trusted-proxies", "LIST", "The addresses or networks that may send X-Forwarded-* headers.")
    ] = None,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Serve the web console and the admin API until stopped by a signal.

    It starts even if the database is unavailable, and recovers when the database returns. With several databases, it
    shows them all unless one is selected.
    """
    flags = {
        "dsn": dsn,
        "schema": schema,
        "console_host": host,
        "console_port": port,
        "console_prefix": prefix,
        "console_cert": cert,
        "console_cert_key": cert_key,
        "console_trusted_proxies": trusted_proxies,
    }
    health = ServiceHealth()
    with health.opening():
        program = program_name(program)
        if program is None:
            # The workers' rota.toml may have limits, which an app without those handlers would refuse.
            app = App(settings=replace(read_settings(**flags), limits={}, fleet_limits={}))
        else:
            app = load_app(program, is_worker=False, **flags)
        settings = app.settings
    if settings.console_cert_key and not settings.console_cert:
        raise SettingsError("The console has a private key but no certificate. Pass --cert or set ROTA_CONSOLE_CERT.")
    provider_of(settings)  # Reports incomplete settings for single sign-on, or a missing extra.
    accounts_name(settings)  # Reports a missing or unknown name.
    setup_logging(app, program)
    if program is None:
        log_sources(flags)
    else:
        ignored.log_sources(app)
        ignored.log_ignored(app, runs_tasks=False)
    health.configure(settings, console_port=settings.console_port)
    health.require_dsn(settings)
    raise Exit(run(_run(app, health)))


async def _run(app: App, health: ServiceHealth) -> int:
    settings, stopping = app.settings, asyncio.Event()
    on_signals(stopping.set)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(app.stop)
        for one in [app.on(name) for name in shown_names(settings)] or [app]:
            _ = one.target  # Reports that no database is set, or starts an embedded one.
        site = Console(app)
        stack.push_async_callback(site.stop)
        url = await stack.enter_async_context(serve(site, app, settings, health))
        terminal.write(f"console at {url}\n")
        if (accounts := accounts_name(settings)) is not None:
            terminal.write(f"Databases: {', '.join(shown_names(settings))}. The accounts are in {accounts}.\n")
            app = app.on(accounts)
        if not (is_loopback(settings.console_host) or settings.console_cert):
            _warn("Passwords cross the network unencrypted. Use --cert, or a proxy that terminates TLS.")
        starting, stopped = asyncio.create_task(_start(site, app)), asyncio.create_task(stopping.wait())
        stack.callback(stopped.cancel)
        stack.push_async_callback(cancel_and_wait, [starting])
        await asyncio.wait({starting, stopped}, return_when=asyncio.FIRST_COMPLETED)
        if starting.done():
            starting.result()
        await stopped
    return 0


async def _start(site: Console, app: App) -> None:
    """Starts the console as soon as the database is ready, and reports what keeps users from logging in."""
    reported = None
    while True:
        try:
            await site.start()
            has_accounts = await Accounts(await app._database()).exist()
            break
        except SettingsError:
            raise  # Waiting would not cure an invalid DSN.
        except RotaError as error:
            if type(error) is not reported:
                _warn(f"{error} The console keeps trying." if isinstance(error, DatabaseAway) else str(error))
            reported = type(error)
        await asyncio.sleep(RETRY_S)
    if reported is not None:
        terminal.write("The database is ready.\n")
    if not has_accounts:
        terminal.write(f"There are no accounts yet. Create one with: {first_account_command()}\n")


def _warn(message: str) -> None:
    messages.warn(message, as_json=False)
