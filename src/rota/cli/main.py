"""The entry point of the `rota` command, with the list of commands.

The exit status is 0 for success, 1 for a failure, 2 for a usage or configuration error, and 130 after an interrupt.
"""

import io
import itertools
import sys
from collections.abc import Sequence
from typing import Annotated, Any, Final

import click
from click.exceptions import Exit

from rota.cli.commands import Entry, Group
from rota.cli.exit_status import INTERRUPTED, exiting_on_error
from rota.cli.parameters import Option
from rota.errors import SettingsError
from rota.formats.hints import PLAIN, ROTA
from rota.io import command_name
from rota.io.native import streams
from rota.io.process import gc_tuning
from rota.io.process.supervision.init import fork_if_init
from rota.io.terminal import write
from rota.version import __version__

COMMANDS: Final = {
    "migrate": Entry("migrate", "app", "Create or upgrade Rota's tables."),
    "worker": Entry(
        "worker", "worker", "Start a worker, which runs your jobs.", options_from="celery_flags", needs_posix=True
    ),
    "dev": Entry("dev", "dev", "Start a database, a worker and the console for development.", needs_posix=True),
    "jobs": Entry(
        "queue.jobs",
        "app",
        "Add, list, inspect, retry, cancel and delete jobs.",
        adds={
            "add": Entry("queue.add", "add", "Enqueue one job, or many from JSON lines."),
            "cancel": Entry("queue.removal", "cancel", "Cancel queued or running jobs."),
            "correct": Entry("queue.correct", "correct", "Retry a failed job with another payload."),
            "delete": Entry("queue.removal", "delete", "Delete jobs that are not running."),
            "skip": Entry("queue.skip", "skip", "Free the order key that a failed job blocks."),
            "wake": Entry("queue.wake", "wake", "End a job's sleep early."),
            "why": Entry("queue.why", "why", "Explain why a job is not running, and how to unblock it."),
        },
    ),
    "schedules": Entry("queue.schedules", "app", "List, run, pause and create schedules."),
    "console": Entry("console", "console", "Serve the web console and the admin API.", needs_posix=True),
    "top": Entry("queue.top", "top", "Show a live view of the queue and the workers."),
    "errors": Entry("queue.errors", "errors", "List failures grouped by cause, or show one group."),
    "doctor": Entry("doctor", "doctor", "Check the database and the workers for problems."),
    "admin": Entry("queue.admin", "app", "Count jobs by task and state, and list the latest failures."),
    "probe": Entry("probe", "app", "Check that a running service is live or ready."),
    "pause": Entry("queue.pause", "pause", "Pause a task, a queue, a tenant or all jobs."),
    "resume": Entry("queue.pause", "resume", "Resume a task, a queue, a tenant, a machine or all jobs."),
    "limit": Entry("queue.limit", "limit", "Change a task's concurrency or rate on running workers."),
    "keys": Entry("queue.keys", "app", "List the keys that jobs wait for, and change their limits."),
    "accounts": Entry("accounts.accounts", "app", "Manage the console's accounts and API tokens."),
    "webhooks": Entry("webhooks.targets", "app", "Manage webhook targets and replay their deliveries."),
    "objects": Entry("objects", "app", "Upload, download, list and delete files in the object store."),
    "sanitize": Entry("sanitize", "sanitize", "Make a restored copy of production safe for staging."),
    "transfer": Entry("transfer", "transfer", "Move queued Celery tasks from one broker to another."),
    "execserver": Entry(
        "slots.execserver", "execserver", "Start an exec server, which runs commands for workers.", needs_posix=True
    ),
    "exec": Entry(
        "slots.exec", "exec_command", "Run a declared command on an exec server.", takes_unknown_options=True
    ),
    "slots": Entry("slots.status", "slots", "Show the exec servers and their running and waiting calls."),
    "config": Entry("slots.execserver", "config_app", "Check an exec server's configuration file.", needs_posix=True),
    "gateway": Entry("runners.gateway", "gateway", "Start a gateway, which assigns jobs to runners.", needs_posix=True),
    "runner": Entry(
        "runners.runner",
        "app",
        "Run this machine as a runner, or manage runners.",
        adds={
            "build-image": Entry(
                "runners.image",
                "build_image",
                "Build the runtime image for workspaces, and print its digest.",
                needs_posix=True,
            ),
            "prune-images": Entry("runners.image", "prune_images", "Delete old runtime images.", needs_posix=True),
            "check-argv": Entry(
                "runners.check_argv",
                "check_argv",
                "Check whether runners allow an ffmpeg command.",
                takes_unknown_options=True,
            ),
            "code": Entry("runners.devices", "code", "Create a one-time code that pairs one device."),
            "list": Entry("runners.devices", "list_devices", "List the paired devices."),
            "rename": Entry("runners.devices", "rename", "Rename a device."),
            "revoke": Entry("runners.devices", "revoke", "Revoke a device permanently."),
            "credential": Entry("runners.devices", "credential", "Create a secret for the runners of the pool."),
            "disable": Entry("runners.devices", "disable", "Disable runners for an organisation."),
            "enable": Entry("runners.devices", "enable", "Enable runners for a disabled organisation."),
            "audit": Entry("runners.devices", "audit", "Show the audit trail of an organisation."),
            "credits": Entry("runners.credits", "show_credits", "Show reserved and settled credits."),
        },
    ),
    "demo": Entry("demo", "app", "Try Rota with sample jobs.", needs_posix=True),
    "completion": Entry("completion", "completion", "Print a completion script for bash, zsh or fish."),
}
"""The commands. Each is imported only when it is run."""

SECTIONS: Final = {
    "Everyday commands": ("migrate", "worker", "dev", "jobs", "schedules", "console"),
    "Monitoring": ("top", "errors", "doctor", "admin", "probe"),
    "Pauses and limits": ("pause", "resume", "limit", "keys"),
    "Administration": ("accounts", "webhooks", "objects", "sanitize", "transfer"),
    "Exec servers and runners": ("execserver", "exec", "slots", "config", "gateway", "runner"),
    "Other commands": ("demo", "completion"),
}
"""How `rota --help` lists the commands."""


class _Root(Group):
    entries = COMMANDS

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, COMMANDS))
        for heading, names in SECTIONS.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), COMMANDS[name].help) for name in names])

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except KeyboardInterrupt:
            raise Exit(INTERRUPTED) from None  # click would exit with status 1.


def _version(_context: click.Context, _parameter: click.Parameter, requested: bool) -> None:
    if requested:
        write(f"rota {__version__}\n")
        raise Exit


def _point_to_completion(_context: click.Context, _parameter: click.Parameter, requested: bool) -> None:
    if requested:
        raise SettingsError(
            "Shell completion comes from a command: rota completion bash, zsh or fish prints the script, "
            "and rota completion --help shows how to install it."
        )


@click.group("rota", cls=_Root, context_settings={"help_option_names": ["--help", "-h"]})
def app(
    version: Annotated[bool, Option("--version", callback=_version, is_eager=True, help="Print the version.")] = False,
    completion: Annotated[
        bool, Option("--install-completion", "--show-completion", callback=_point_to_completion, hidden=True)
    ] = False,
) -> None:
    """Background jobs for services that already run PostgreSQL."""


def main() -> None:
    """Entry point of the `rota` script."""
    fork_if_init()
    gc_tuning.begin()
    streams.normalize()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # A character that the terminal cannot display must not crash the command.
            stream.reconfigure(errors="backslashreplace")
    as_json = _wants_json(sys.argv[1:])
    # JSON is the same however the command was started.
    command_name.choose(PLAIN if as_json else command_name.inherited(PLAIN))
    usage_name = None if ROTA.text == PLAIN else ROTA.text
    with exiting_on_error(as_json=as_json), gc_tuning.skipping_last_collections():
        # In standalone mode, click prints usage errors itself, as text.
        # Unless it is given the arguments, it expands wildcards and variables in them on Windows, even in a payload.
        sys.exit(app(sys.argv[1:], prog_name=usage_name, standalone_mode=not as_json) or 0)


def _wants_json(args: Sequence[str]) -> bool:
    """Whether `--json` is among the options. This does not use the parser, because a usage error stops it early."""
    words = list(itertools.takewhile(lambda word: word != "--", args))
    while words and words[0].partition("=")[0] == "--env-file":
        del words[: 1 if "=" in words[0] else 2]
    return "--json" in words and not (words[0] in COMMANDS and COMMANDS[words[0]].takes_unknown_options)


if __name__ == "__main__":
    main()
