"""Finds settings in the files that other tools read and Rota does not, so that a message can name the fix."""

import os
import re
from contextlib import suppress

from rota.formats.textfiles import TextFileError, parse_toml, read_text


def unread_settings(*other_variables: str) -> list[str]:
    """Returns advice for each such file in the working folder. It quotes no value, which may be a secret.

    Args:
        *other_variables: The variables that count besides `ROTA_*`.
    """
    advice = []
    with suppress(TextFileError):
        tools = parse_toml(_text_of("pyproject.toml")).get("tool")
        if isinstance(tools, dict) and "rota" in tools:
            advice.append("Rota does not read [tool.rota] in pyproject.toml: move the lines below it to rota.toml.")
    for name in re.findall(r"(?m)^[ \t]*(?:export[ \t]+)?(\w+)[ \t]*=", _text_of(".env")):
        if (name.startswith("ROTA_") or name in other_variables) and name not in os.environ:
            fix = "pass --env-file .env to the rota command, and call dotenv.load_dotenv() in your own program"
            return [*advice, f"{name} is in .env, which is not loaded: {fix}."]
    return advice


def _text_of(path: str) -> str:
    with suppress(TextFileError):
        # Reading a named pipe would block.
        return read_text(path, errors="replace") if os.path.isfile(path) else ""
    return ""
