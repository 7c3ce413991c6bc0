"""Imports the module of a command only when that command is run.

Otherwise every command would wait for the libraries of all others: `rota jobs list` would import an HTTP server, and a
runner would import the database drivers.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from typing import Any, ClassVar

import typer
from typer.core import TyperGroup
from typer.main import get_group

from rota.cli.database_option import DatabaseName
from rota.cli.env_file import EnvFile
from rota.cli.pass_through import PassThroughCommand
from rota.formats.hints import in_help
from rota.io.posix_only import is_posix, require_posix


@dataclass(frozen=True, slots=True)
class Entry:
    """Where a command is defined, and how to list it without importing it.

    Attributes:
        module: Its module, relative to `rota.cli`.
        attribute: The name of its function in that module, or of the `Typer` of a command group.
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
    adds: Mapping[str, "Entry"] = field(default_factory=dict)
    options_from: str | None = None
    needs_posix: bool = False

    def load(self, name: str) -> Any:
        """Imports the command, and returns it as a command object of typer's bundled copy of click."""
        if self.needs_posix and not is_posix():
            return _refused(name, self.help)
        found = getattr(import_module(f"rota.cli.{self.module}"), self.attribute)
        parent = typer.Typer(rich_markup_mode=None)
        if not isinstance(found, typer.Typer):
            if self.takes_unknown_options:
                # Such a command also passes `-h` on to the program that it runs.
                settings = {"help_option_names": ["--help"]}
                parent.command(name, cls=PassThroughCommand, short_help=self.help, context_settings=settings)(found)
            else:
                parent.command(name, short_help=self.help)(found)
            command = get_group(parent).commands[name]
            if self.options_from is not None:
                command.params += import_module(f"rota.cli.{self.options_from}").parameters()
            # After the name of a pass-through command, `--env-file` belongs to the program that it runs.
            return command if self.takes_unknown_options else _with_shared_options(command)
        parent.add_typer(found, name=name, short_help=self.help)
        group = get_group(parent).commands[name]
        assert isinstance(group, TyperGroup), "a Typer in another one is a group"
        _with_shared_options(group)
        if self.adds:
            group.commands = _LazyCommands(self.adds, own=group.commands)
        return group


def _refused(name: str, short_help: str) -> Any:
    """Returns a command that is listed like the real one, and points to WSL 2 whatever its arguments are."""

    def refuse() -> None:
        require_posix("This command")

    parent = typer.Typer(rich_markup_mode=None)
    settings = {"allow_extra_args": True, "ignore_unknown_options": True}
    parent.command(name, short_help=short_help, add_help_option=False, context_settings=settings)(refuse)
    return get_group(parent).commands[name]


@cache
def _shared_options() -> list[Any]:
    """Returns `--database` and `--env-file` as parameter objects, for commands whose functions do not declare them."""

    def declare(database: DatabaseName = None, env_file: EnvFile = None) -> None: ...

    holder = typer.Typer(add_completion=False)
    holder.command()(declare)
    return typer.main.get_command(holder).params


def _with_shared_options(command: Any) -> Any:
    """Adds `--env-file` to a command and its subcommands, so that it can stand anywhere on the command line.

    Those with `--dsn` also get `--database`.
    """
    database, env_file = _shared_options()
    if any("--dsn" in parameter.opts for parameter in command.params):
        command.params.append(database)
    command.params.append(env_file)
    for subcommand in getattr(command, "commands", {}).values():
        _with_shared_options(subcommand)
    return command


def _name_command_in_help(command: Any) -> None:
    """Rewrites the help of a command and of the subcommands that are loaded. It contains no text of users."""
    for part in (command, *command.params):
        for attribute in ("help", "epilog"):
            if text := getattr(part, attribute, None):
                setattr(part, attribute, in_help(text))
    for subcommand in filter(None, dict.values(getattr(command, "commands", {}))):
        _name_command_in_help(subcommand)


class _LazyCommands(dict[str, Any]):
    """A dict of commands by name. It has all keys from the start, and imports a command when its value is read."""

    def __init__(self, entries: Mapping[str, Entry], *, own: Mapping[str, Any] | None = None) -> None:
        self._entries = entries
        # The keys are enough to list the commands and to suggest one for a misspelled name.
        super().__init__({**(own or {}), **dict.fromkeys(entries)})

    def __getitem__(self, name: str) -> Any:
        found = super().__getitem__(name)
        if found is None:
            found = self[name] = self._entries[name].load(name)
            _name_command_in_help(found)
        return found

    def get(self, name: str, default: Any = None) -> Any:
        return self[name] if name in self else default  # noqa: SIM401 - dict.get would not import the command

    def values(self) -> Any:
        return [self[name] for name in self]

    def items(self) -> Any:
        return [(name, self[name]) for name in self]


class LazyGroup(TyperGroup):
    """A command group whose commands are the `entries` of a subclass, and whose help lists them in its `sections`."""

    entries: ClassVar[Mapping[str, Entry]] = {}
    sections: ClassVar[Mapping[str, Sequence[str]]] = {}

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.commands = _LazyCommands(self.entries)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Writes the list of commands without loading them."""
        width = max(map(len, self.entries))
        for heading, names in self.sections.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), self.entries[name].help) for name in names])
