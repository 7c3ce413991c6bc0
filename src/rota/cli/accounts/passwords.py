"""Reads a new password from the terminal or standard input. An argument would show in `ps` and the shell's history."""

import getpass
import sys

from rota.console.accounts.credentials import PASSWORD_LENGTH_MAX, check_new_password, normal_password
from rota.errors import SettingsError


def read_password(name: str) -> str:
    """Prompts twice on a terminal, and otherwise reads the first line of standard input."""
    if not sys.stdin.isatty():
        # UTF-8 has up to four bytes for a character. A longer line is cut here, and is then refused as too long.
        line = sys.stdin.buffer.readline(8 * PASSWORD_LENGTH_MAX)
        if not line:
            raise SettingsError("Standard input has no password. Pipe one in, or run the command in a terminal.")
        return line.decode(errors="surrogateescape")
    try:
        password = getpass.getpass(f"Password for {name}: ")
        check_new_password(password, name=name)
        again = getpass.getpass("Again: ")
    except EOFError, UnicodeError:
        raise SettingsError("No valid password was entered. Nothing was changed.") from None
    if normal_password(again) != normal_password(password):
        raise SettingsError("The two passwords differ. Nothing was changed.")
    return password
