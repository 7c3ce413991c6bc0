"""Compiles whole command lines against a small session."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv

SESSION = Listing(
    ["in.mp4", "q.txt", "old.m3u8"],
    {"ok.info": "key\nq.txt\n", "cmd.txt": "# note\n0.5 [enter] volume volume 0.5, volume eval once;\n1-2 eq gamma 2;"},
)


def compiled(*argv: str) -> list[str]:
    return list(compile_argv("ffmpeg", ["-i", "in.mp4", *argv], SESSION).argv)


def refused(*argv: str) -> str:
    with pytest.raises(ArgvNotAllowed) as error:
        compiled(*argv)
    return str(error.value)


def compiled_input(*argv: str, files: list[str], contents: dict[str, str] | None = None) -> list[str]:
    return list(compile_argv("ffmpeg", [*argv, "-f", "null", "-"], Listing(files, contents or {})).argv)


def pinned(argv: list[str]) -> str:
    return argv[argv.index("-f") + 1]
