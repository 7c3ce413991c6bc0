"""Rota's commands and groups, whose modules and parameters are loaded only when they are used.

Otherwise every command would wait for the libraries of all others: `rota jobs list` would import an HTTP server, and a
runner would import the database drivers.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from importlib import import_module
from typing import Any

import click

from rota.cli import database_option, env_file
from rota.cli.parameters import parameters_of
from rota.formats.hints import in_help
from rota.io.posix_only import is_posix, require_posix
lazy from rota.cli.pass_through import options_first


class _Formatter(click.HelpFormatter):
    """Names the command in the help as the user has typed it. The help contains no text of users."""

    def write_text(self, text: str) -> None:
        super().write_text(in_help(text))

    def write_dl(self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2) -> None:
        super().write_dl([(term, in_help(text)) for term, text in rows], col_max, col_spacing)


class _Context(click.Context):
    formatter_class = _Formatter


class Command(click.Command):
    """A command whose parameters are those of its function.

    Each also takes `--env-file`, so that it can stand anywhere on the command line.
    A command with `--dsn` also takes `--database`.
    """

    context_class = _Context

    def __init__(self, name: str | None = None, **settings: Any) -> None:
        super().__init__(name, **settings)
        self._given_params = vars(self).pop("params")

    @cached_property
    def params(self) -> list[click.Parameter]:  # type: ignore[override]
        """The parameters. Reading the annotations can import modules, so only the command that runs does it."""
        own = [*(parameters_of(self.callback) if self.callback else ()), *self._given_params]
        return [*own, *self._shared_params(own)]

    def _shared_params(self, own: Sequence[click.Parameter]) -> list[click.Parameter]:
        if any("--dsn" in parameter.opts for parameter in own):
            return [database_option.OPTION, env_file.OPTION]
        return [env_file.OPTION]


class DashedArgumentsCommand(Command):
    """A command whose arguments may begin with a dash. Only a word that is exactly one of its options is an option.

    The usual parser cannot be left to decide, because it would find `-o` inside `-show_format`, and `-h` inside `-2h`.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parses the command's own options, and takes all other words as arguments."""
        takes_value = {
            name: not param.is_flag
            for param in self.get_params(ctx)
            if isinstance(param, click.Option)
            for name in (*param.opts, *param.secondary_opts)
        }
        return super().parse_args(ctx, options_first(args, takes_value))


class PassThroughCommand(DashedArgumentsCommand):
    """A command whose first argument names a program. The words after it belong to that program."""

    def _shared_params(self, own: Sequence[click.Parameter]) -> list[click.Parameter]:
        """After the command's name, `--env-file` belongs to the program."""
        return []

    def get_help_option_names(self, ctx: click.Context) -> list[str]:
        """So does `-h`."""
        return ["--help"]


@dataclass(frozen=True, slots=True)
class Entry:
    """Where a command is defined, and how to list it without importing it.

    Attributes:
        module: Its module, relative to `rota.cli`.
        attribute: The name of its function in that module, or of its `Group`.
        help: Its one-line description in a list of commands.
        takes_unknown_options: Whether unknown options are passed on to the program that the command runs.
        adds: Subcommands of this group that are defined in other modules.
        options_from: A module whose `parameters()` returns options that the command's function does not declare.
        needs_posix: Whether it runs only on Linux and macOS. Elsewhere, it is refused without being imported.
    """

    module: str
    attribute: str
    help: str
    takes_unknown_options: bool = False
    adds: Mapping[str, Entry] = field(default_factory=dict)
    options_from: str | None = None
    needs_posix: bool = False

    def load(self, name: str) -> click.Command:
        """Imports the command."""
        if self.needs_posix and not is_posix():
            return _refused(name, self.help)
        found = getattr(import_module(f"rota.cli.{self.module}"), self.attribute)
        if isinstance(found, Group):
            found.short_help = self.help
            found.entries = self.adds
            return found
        more = import_module(f"rota.cli.{self.options_from}").parameters() if self.options_from else []
        command_class = PassThroughCommand if self.takes_unknown_options else Command
        return command_class(name, callback=found, params=more, help=found.__doc__, short_help=self.help)


def _refused(name: str, short_help: str) -> click.Command:
    """Returns a command that is listed like the real one, and points to WSL 2 whatever its arguments are."""
    return click.Command(
        name,
        callback=lambda: require_posix("This command"),
        short_help=short_help,
        add_help_option=False,
        context_settings={"allow_extra_args": True, "ignore_unknown_options": True},
    )


class Group(Command, click.Group):
    """A group of commands, which are listed in the order of their definition.

    Attributes:
        entries: Further commands, each of which is imported on first use.
    """

    command_class = Command
    entries: Mapping[str, Entry] = frozendict()

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Returns the names of all commands, loaded or not."""
        return [*self.commands, *self.entries]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Returns a command, and imports it if necessary."""
        entry = self.entries.get(cmd_name)
        return self.commands.get(cmd_name) if entry is None else entry.load(cmd_name)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Finds the command that the first word names. For a misspelled one, the entries are suggested too."""
        try:
            return super().resolve_command(ctx, args)
        except click.NoSuchCommand:
            raise click.NoSuchCommand(args[0], possibilities=self.list_commands(ctx), ctx=ctx) from None

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Writes the list of commands without importing any."""
        rows = [
            (name, one.get_short_help_str(formatter.width * 2)) for name, one in self.commands.items() if not one.hidden
        ]
        rows += [(name, entry.help) for name, entry in self.entries.items()]
        with formatter.section("Commands"):
            formatter.write_dl(rows)


def subcommands(command: click.Command) -> dict[str, click.Command]:
    """Imports the subcommands of a group, and returns them by name. Any other command has none."""
    if not isinstance(command, Group):
        return {}
    return {**command.commands, **{name: entry.load(name) for name, entry in command.entries.items()}}
