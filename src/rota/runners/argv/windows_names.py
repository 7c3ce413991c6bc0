"""Rejects a command in which Windows would take a name for another file, or for a device.

Windows ignores case, and gives a long name a second, short one, such as `LONGNA~1.MP4`. A command that works on Linux
could thus overwrite a file of the session, or read one that the gate has not checked. The spellings that are dangerous
by themselves are refused on every system, by `rota.runners.paths`. Only the names that ffmpeg fills in escape that.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, pairwise
from typing import Final

from rota.errors import ArgvNotAllowed, PathNotAllowed
from rota.formats.windows import FORBIDDEN_CHARACTERS
from rota.runners.argv.files import FileAccess
from rota.runners.argv.output_patterns import CONVERSION, DASH_FIELD
from rota.runners.paths import session_path

_SHORT_NAME: Final = re.compile(r"(?=[^.]*~)[^.]{2,8}(?:\.[^.]{1,3})?")
"""A name in the 8.3 format, with a tilde. File systems differ in what they put after it."""
_VARIANT_NAME: Final = re.compile(r"(?:^|[ ,])name:([^ ,]+)")
_ARGUMENT: Final = "the command's file names"


def check_windows_names(access: FileAccess, argv: Sequence[str]) -> None:
    """Raises `ArgvNotAllowed` unless each name of a compiled command can mean only its own file."""
    existing = access.names(_ARGUMENT)
    patterns = [*access.patterns, *access.sequences.values()]
    used = [*access.reads, *access.writes, *_samples(access, argv)]
    _check_spellings(used, existing)
    access.count_comparisons(_ARGUMENT, len(patterns) * (len(existing) + len(used)))
    for pattern in dict.fromkeys(patterns):
        _check_pattern(pattern, [*existing, *used])


def _samples(access: FileAccess, argv: Sequence[str]) -> Iterator[str]:
    """Yields a name that each template expands to, for each of the variants that `%v` stands for."""
    maps = [value for option, value in pairwise(argv) if option == "-var_stream_map"]
    variants = _VARIANT_NAME.findall(" ".join(maps)) or ["1"]
    templates = [*access.templates, *access.sequences]
    access.count_comparisons(_ARGUMENT, len(templates) * len(variants))
    for template in templates:
        for variant in variants if "%v" in template else ["1"]:
            yield CONVERSION.sub("1", DASH_FIELD.sub("1", template.replace("%v", variant)))


def _check_spellings(used: Sequence[str], existing: Sequence[str]) -> None:
    on_disk = set(_with_folders(existing))
    spelling_of = {_upper(path): path for path in on_disk}
    for path in _with_folders(used):
        if path in on_disk:
            continue
        _check_new_name(path)
        other = spelling_of.setdefault(_upper(path), path)
        if other != path:
            raise _refusal(path, f"it is the same name as {other[:80]!r}")


def _check_new_name(path: str) -> None:
    name = path.rpartition("/")[2]
    try:
        session_path(f"./{name}")
    except PathNotAllowed as error:
        raise _refusal(path, str(error)) from None
    if not FORBIDDEN_CHARACTERS.isdisjoint(name):
        raise _refusal(path, 'a name cannot contain any of < > " | ? *')
    if _SHORT_NAME.fullmatch(name):
        raise _refusal(path, "it could be the short name of another file")


def _check_pattern(pattern: str, paths: Iterable[str]) -> None:
    exact, any_case = re.compile(pattern), re.compile(pattern, re.IGNORECASE)
    for path in paths:
        if any_case.fullmatch(path) and not exact.fullmatch(path):
            raise _refusal(path, "a numbered name of the command could match it in another case")


def _with_folders(paths: Iterable[str]) -> Iterator[str]:
    for path in paths:
        yield from accumulate(path.split("/"), lambda folder, name: f"{folder}/{name}")


def _upper(path: str) -> str:
    """Converts each character by itself, as NTFS does. `str.upper` would make ß and ss the same."""
    if path.isascii():
        return path.upper()
    return "".join(upper if len(upper := character.upper()) == 1 else character for character in path)


def _refusal(path: str, reason: str) -> ArgvNotAllowed:
    return ArgvNotAllowed(repr(path[:80]), f"this runner is on Windows, where {reason}: use another name")
