"""`--env-file`: adds the variables of a `.env` file to the environment, which child processes inherit.

A variable that the process was started with is never replaced. No message quotes the file, which may hold secrets.
"""

import io
import os
import re
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import click
lazy from dotenv.parser import parse_stream
lazy from dotenv.variables import parse_variables

from rota.errors import SettingsError
lazy from rota.formats.textfiles import TextFileError, read_text

FILE_BYTES_MAX: Final = 1024**2
VARIABLE_BYTES_MAX: Final = 128 * 1024 - 1
"""Linux cannot start a child process with a longer `NAME=value`."""
_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_CURLY_QUOTED: Final = re.compile(r"[^=]*=\s*[\u2018\u201c\u201e].*[\u2019\u201c\u201d]\s*")


def parse(text: str, *, earlier: Mapping[str, str], environ: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables of an env file.

    Args:
        text: The content of the file.
        earlier: The variables of the files before it, for `${NAME}`.
        environ: The real environment, which has precedence in `${NAME}` too.

    Raises:
        TextFileError: A line is invalid.
    """
    # Imported here because most commands run without an env file. `dotenv_values` would skip an invalid line.
    values: dict[str, str] = {}
    for name, written, (source, first_line), invalid in parse_stream(io.StringIO(text)):
        # The source of a binding begins with the blank lines above it.
        line = first_line + source.removesuffix(source.lstrip()).count("\n")
        if name is None and not invalid:
            continue
        if name is None or written is None or not _NAME.fullmatch(name):
            raise TextFileError(f"line {line} is not of the form NAME=value, or has an unmatched quote")
        if _CURLY_QUOTED.fullmatch(source):
            raise TextFileError(f"line {line} has curly quotes around its value; use straight ones")
        value = written
        # As in a shell, single quotes keep a value as it is.
        if "${" in value and not source.partition("=")[2].lstrip().startswith("'"):
            known = {**earlier, **values, **environ}
            value = "".join(atom.resolve(known) for atom in parse_variables(value))
        if "\0" in value:
            raise TextFileError(f"line {line} contains a NUL character")
        if len(f"{name}={value}".encode(errors="replace")) > VARIABLE_BYTES_MAX:
            raise TextFileError(f"the variable in line {line} is longer than the limit of 128 KiB")
        # In a locale such as C, the variable gets the bytes that the file has.
        values[name] = os.fsdecode(value.encode(errors="surrogateescape"))
    return values


class EnvFiles:
    """The env files of this process. A later file overrides an earlier one.

    Attributes:
        paths: The files, in the order of the command line.
    """

    def __init__(self) -> None:
        self.paths: list[Path] = []
        self._variables: dict[Path, dict[str, str]] = {}
        self._added: set[str] = set()

    def add(self, paths: Sequence[Path]) -> None:
        """Loads more files.

        Raises:
            SettingsError: A file is unreadable or invalid.
        """
        self.paths += [Path(os.path.abspath(os.path.expanduser(path))) for path in paths]
        self.reload()

    def reload(self) -> None:
        """Reads the files again, and removes the variables that they have lost. After an error nothing has changed."""
        real = {name: value for name, value in os.environ.items() if name not in self._added}
        values: dict[str, str] = {}
        for path in self.paths:
            # A pipe, as in `--env-file <(sops -d .env)`, can be read only once.
            if not (path in self._variables and path.is_fifo()):
                try:
                    text = read_text(path, bytes_max=FILE_BYTES_MAX)
                    self._variables[path] = parse(text, earlier=values, environ=real)
                except TextFileError as error:
                    raise SettingsError(f"The env file {path} cannot be read: {error}.") from None
            values |= self._variables[path]
        added = {name: value for name, value in values.items() if name not in real}
        for name in self._added - added.keys():
            os.environ.pop(name, None)
        os.environ.update(added)
        self._added = set(added)
        # Python reads these two only at startup, and this process must agree with its children.
        sys.path[:0] = [path for path in added.get("PYTHONPATH", "").split(os.pathsep) if path and path not in sys.path]
        if "TZ" in added and hasattr(time, "tzset"):
            time.tzset()


ENV_FILES: Final = EnvFiles()


def _load(_context: click.Context, _parameter: click.Parameter, paths: Sequence[Path]) -> None:
    if paths:
        ENV_FILES.add(paths)


OPTION: Final = click.Option(
    ["--env-file"],
    type=click.Path(path_type=Path),
    multiple=True,
    callback=_load,
    expose_value=False,
    metavar="FILE",
    help="Read environment variables from this file. May be repeated.",
)
