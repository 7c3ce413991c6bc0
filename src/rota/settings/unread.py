"""Finds settings in the places that other tools read and Rota does not, so that a message can name the fix."""

import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from rota.formats.textfiles import TextFileError, parse_toml, read_text


def unread_settings(is_lost: Callable[[str, str], bool], *, folder: Path = Path()) -> list[str]:
    """Returns advice for each such file in a folder. It quotes no value, which may be a secret.

    Args:
        is_lost: Returns whether a variable of `.env` matters, given its name and value.
        folder: The folder. The default is the working folder.
    """
    advice = []
    project_file, env_file = folder / "pyproject.toml", folder / ".env"
    with suppress(TextFileError):
        tools = parse_toml(_text_of(project_file)).get("tool")
        if isinstance(tools, dict) and "rota" in tools:
            advice.append(f"Rota does not read [tool.rota] in {project_file}: move the lines below it to rota.toml.")
    for name, value in re.findall(r"(?m)^[ \t]*(?:export[ \t]+)?(\w+)[ \t]*=(.*)", _text_of(env_file)):
        if name not in os.environ and is_lost(name, value.partition(" #")[0].strip().strip("'\"")):
            fix = f"pass --env-file {env_file} to the rota command, and call dotenv.load_dotenv() in your own program"
            return [*advice, f"{name} is in {env_file}, which is not loaded: {fix}."]
    return advice


def _text_of(path: Path) -> str:
    with suppress(TextFileError):
        # Reading a named pipe would block.
        return read_text(path, errors="replace") if os.path.isfile(path) else ""
    return ""
