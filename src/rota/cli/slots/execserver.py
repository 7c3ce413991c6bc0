"""`rota execserver` runs an exec server, and `rota config check` validates the configuration files."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Final

from click.exceptions import Exit

from rota.cli.commands import Group
from rota.cli.options import Json, read_settings
from rota.cli.parameters import Option
from rota.errors import SettingsError
from rota.formats.textfiles import TextFileError, read_text
from rota.io import terminal
from rota.io.health.state import DRAINING
from rota.io.host import cpu_count
from rota.io.process.system.prctl import hide_from_same_user
lazy from rota.cli.health import ServiceHealth
lazy from rota.cli.runtime import on_signals, run
lazy from rota.io.logs import log
lazy from rota.io.logs.sources import log_sources
lazy from rota.slots.server.config import ExecConfig, read_exec_config
lazy from rota.slots.server.io.main import run_exec_server
lazy from rota.slots.server.io.programs import missing_programs
lazy from rota.slots.server.io.server import ExecServer

FILE_NAME: Final = "exec.toml"

config_app = Group(help="Validate configuration files.")

Config = Annotated[
    Path, Option("--config", help="The file that declares services, waitgroups and limits.", metavar="FILE")
]


def execserver(
    config: Config = Path(FILE_NAME),
    port: Annotated[
        int | None,
        Option("--port", min=0, max=65_535, help="Override the configured port; 0 picks a free one.", metavar="PORT"),
    ] = None,
    address_file: Annotated[
        Path | None,
        Option("--address-file", help="Write the server's URL to this file at startup.", metavar="FILE"),
    ] = None,
) -> None:
    """Run an exec server, which runs declared commands for its clients in a limited number of slots.

    SIGTERM drains the server: running commands may finish. A second SIGTERM stops them immediately so that they can be
    retried elsewhere. SIGHUP reloads services, waitgroups and limits without interrupting running commands.
    """
    hide_from_same_user()  # Commands run as the same user and must not be able to read the token from this process.
    health = ServiceHealth()
    with health.opening():
        settings = read_settings()

    def load_config() -> ExecConfig:
        parsed = read_config(config)
        section = parsed.server
        # A token in the environment keeps it out of a file that others may read.
        token, own_port = section.token or settings.exec_token, section.port if port is None else port
        return replace(parsed, server=replace(section, token=token, port=own_port))

    exec_config = load_config()
    log.setup(settings)
    log_sources()
    health.configure(settings, port=exec_config.server.port)
    with health.requiring("ROTA_EXEC_TOKEN"):
        ExecServer.check_listen(exec_config.server.host, exec_config.server.token)

    def started(server: ExecServer) -> None:
        health.watch_loop()
        health.unready = lambda: DRAINING if server.broker.draining else None
        terminal.write(f"exec server at {server.address}: {_summary(exec_config)}\n")
        if address_file is not None:
            address_file.write_text(server.address + "\n", encoding="utf-8")

    raise Exit(run(run_exec_server(exec_config, started=started, on_signals=on_signals, reload_config=load_config)))


@config_app.command("check", short_help="Validate the settings and an exec server's configuration.")
def check(config: Config = Path(FILE_NAME), as_json: Json = False) -> None:
    """Validate rota.toml, the environment and an exec server's configuration file without starting anything."""
    settings = read_settings()
    if not as_json:
        terminal.write("settings (rota.toml, ROTA_*): fine\n")
    if not config.exists() and config == Path(FILE_NAME):
        if as_json:
            terminal.print_json({"settings": "fine", "config": None})
        else:
            terminal.write(f"{config}: not found; use --config FILE to check another file\n")
        return
    exec_config = read_config(config)
    for setting in ("tls_cert", "tls_key"):
        value = getattr(exec_config.server, setting)
        if value is not None and not os.path.isfile(os.path.expanduser(value)):
            raise SettingsError(f"{config}: server.{setting} names {value}, and there is no such file.")
    for setting in ("scratch", "state"):
        value = getattr(exec_config.server, setting)
        if value is not None and not _is_writable_folder(Path(value)):
            raise SettingsError(f"{config}: server.{setting} names {value}, which cannot be used as a writable folder.")
    ExecServer.check_listen(exec_config.server.host, exec_config.server.token or settings.exec_token)
    missing = [{"service": service, "program": program} for service, program in missing_programs(exec_config).items()]
    if as_json:
        waitgroups = {group.name: group.processes for group in exec_config.waitgroups.values()}
        summary = {
            "file": str(config),
            "services": sorted(exec_config.services),
            "waitgroups": waitgroups,
            "missing": missing,
        }
        terminal.print_json({"settings": "fine", "config": summary})
        return
    for entry in missing:
        terminal.write(
            f"{config}: services.{entry['service']}.command: there is no program {entry['program']!r} on this machine\n"
        )
    terminal.write(f"{config}: fine, {_summary(exec_config)}\n")


def _is_writable_folder(folder: Path) -> bool:
    """Returns whether the folder is writable, or could be created."""
    while not folder.exists():
        folder = folder.parent
    return folder.is_dir() and os.access(folder, os.W_OK)


def read_config(path: Path) -> ExecConfig:
    """Reads and validates an exec server's configuration file."""
    try:
        text = read_text(path)
    except TextFileError as error:
        raise SettingsError(
            f"{path} cannot be read: {error}. It declares the services of an exec server; "
            "docs/guide/exec-servers.md shows one."
        ) from None
    return read_exec_config(text, source=str(path), cpus=cpu_count())


def _summary(config: ExecConfig) -> str:
    groups = ", ".join(f"{group.name} {group.processes}" for group in config.waitgroups.values())
    return f"{len(config.services)} services ({', '.join(sorted(config.services)[:8])}), slots: {groups}"
