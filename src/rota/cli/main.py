"""The `rota` command: puts the groups together, and turns what goes wrong into one sentence and an exit status.

Exit statuses: 0 fine, 1 it did not work, 2 it was called or set up wrongly, 130 interrupted.
"""

import io
import itertools
import sys
import traceback
from collections.abc import Sequence
from typing import Annotated, Final, NoReturn

import typer

from rota.cli import messages
from rota.cli.lazy import Entry, LazyGroup
from rota.errors import DatabaseAway, RotaError, SettingsError
from rota.io.importing import ProgramImportError
from rota.io.logs.redaction import redact_whole
from rota.io.process import gc_tuning
from rota.io.process.init import fork_if_init
from rota.io.terminal import discard, write
from rota.version import __version__

COMMANDS: Final = {
    "worker": Entry("worker", "worker", "Run the jobs of a program until a signal stops it."),
    "dev": Entry("dev", "dev", "Run a program on an embedded PostgreSQL."),
    "top": Entry("queue.top", "top", "Show the queue as it is now."),
    "doctor": Entry("doctor", "doctor", "Say what is wrong with the database and the workers."),
    "pause": Entry("queue.pause", "pause", "Hold back a kind, a tenant or all; list what is paused."),
    "resume": Entry("queue.pause", "resume", "Let paused work go on."),
    "exec": Entry(
        "slots.exec", "exec_command", "Run a declared command in a slot of an exec server.", takes_unknown_options=True
    ),
    "slots": Entry("slots.status", "slots", "Show exec servers, who waits for them, and what runs."),
    "execserver": Entry("slots.execserver", "execserver", "Run declared commands for others, in slots."),
    "gateway": Entry("runners.gateway", "gateway", "Give runners their work: they dial in here."),
    "jobs": Entry(
        "queue.jobs", "app", "Look at jobs, and put them right.",
        adds={"why": Entry("queue.why", "why", "Say what holds a job, and what would open it.")},
    ),
    "passes": Entry("queue.passes", "app", "Look at passes, run them now, hold them back."),
    "admin": Entry("queue.admin", "app", "The queue as an administrator sees it."),
    "migrate": Entry("migrate", "app", "Bring the schema up to date."),
    "config": Entry("slots.execserver", "config_app", "Configuration files."),
    "runner": Entry(
        "runners.runner", "app", "A runner: this machine works for a gateway, which it dials.",
        adds={
            "check-argv": Entry(
                "runners.check_argv", "check_argv", "Show what the argv gate makes of command lines.",
                takes_unknown_options=True,
            ),
            "code": Entry("runners.devices", "code", "Make a one-time code that pairs one device."),
            "list": Entry("runners.devices", "list_devices", "Show the paired devices."),
            "rename": Entry("runners.devices", "rename", "Give a device another name."),
            "revoke": Entry("runners.devices", "revoke", "Revoke a device for ever."),
            "credential": Entry("runners.devices", "credential", "Make a secret for workers of the pool."),
            "disable": Entry("runners.devices", "disable", "Cut an organisation off."),
            "enable": Entry("runners.devices", "enable", "Let a disabled organisation use runners again."),
            "audit": Entry("runners.devices", "audit", "Show what happened to an organisation's devices and jobs."),
        },
    ),
    "demo": Entry("demo", "app", "Run real work on media files in front of you."),
}  # fmt: skip
"""What `rota` can do, in the order of its help. Each is loaded when it is called: none pays for the others."""


class _Root(LazyGroup):
    entries = COMMANDS


app = typer.Typer(
    name="rota",
    cls=_Root,
    help="Background work for services that already run PostgreSQL.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    add_completion=False,
    context_settings={"help_option_names": ["--help", "-h"]},
    rich_markup_mode=None,
)


def _version(asked: bool) -> None:
    if asked:
        write(f"rota {__version__}\n")
        raise typer.Exit


@app.callback()
def _root(
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version.")
    ] = False,
) -> None:
    """Background work for services that already run PostgreSQL."""


def main() -> None:
    """Entry point of the `rota` script."""
    fork_if_init()
    gc_tuning.begin()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # A terminal that cannot show a character is no reason to end.
            stream.reconfigure(errors="backslashreplace")
    as_json = _asks_for_json(sys.argv[1:])
    try:
        # In standalone mode, typer prints usage errors itself, as text.
        sys.exit(app(standalone_mode=not as_json) or 0)
    except KeyboardInterrupt:
        sys.exit(130)
    except Exception as error:
        if not (as_json or isinstance(error, RotaError | OSError)):
            raise
        _fail(error, as_json=as_json)


def _asks_for_json(args: Sequence[str]) -> bool:
    """Whether `--json` is among the options. The parser cannot be asked: a usage error stops it early."""
    words = list(itertools.takewhile(lambda word: word != "--", args))
    return "--json" in words and not (words[0] in COMMANDS and COMMANDS[words[0]].takes_unknown_options)


def _fail(error: Exception, *, as_json: bool) -> NoReturn:
    message, error_type, status, trace = str(error), type(error).__name__, 1, None
    if isinstance(error, SettingsError):
        status = 2
        trace = error.traceback if isinstance(error, ProgramImportError) else None
    elif isinstance(error, DatabaseAway) and isinstance(error.__cause__, OSError):
        # Nothing listens at the address. A server that refuses the connection gives its own reason.
        message += " Is it running, and is its address (ROTA_DSN) right?"
    elif isinstance(error, OSError):
        discard()
        message += "."
    elif hasattr(error, "format_message") and hasattr(error, "exit_code"):
        # A usage error. Its class is click's or typer's own, depending on the version of typer.
        message, error_type, status = error.format_message(), "UsageError", error.exit_code
    elif not isinstance(error, RotaError):
        message, trace = redact_whole(message), redact_whole("".join(traceback.format_exception(error)))
    messages.fail(message, error_type=error_type, status=status, as_json=as_json, traceback=trace)


if __name__ == "__main__":
    main()
