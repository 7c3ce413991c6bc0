"""Validates the name after `-i`, and restricts the input's demuxers and protocols."""

import fnmatch
import posixpath
import re
from collections.abc import Sequence

from rota.errors import ArgvNotAllowed
from rota.runners.argv.advice import for_demuxer
from rota.runners.argv.concat import check_list, is_list
from rota.runners.argv.files import FileAccess
from rota.runners.argv.filters import compile_graph
from rota.runners.argv.hls import joined_segments
from rota.runners.argv.sniff import demuxer_of, demuxer_options, is_playlist
from rota.runners.argv.tables.formats import DEMUXER_NAMES, DEMUXERS, PROBED, STILL_EXTENSIONS, extension
from rota.runners.paths import spellings

PROTOCOLS = ("-protocol_whitelist", "file,pipe")

_NUMBERED = re.compile(r"%(?:0?\d*)d")


def pinned_input(
    name: str,
    *,
    argument: str,
    requested_format: str | None,
    pattern_type: str | None,
    access: FileAccess,
    as_image: bool = False,
) -> tuple[list[str], str]:
    """Validates an input and pins how ffmpeg opens it.

    Args:
        name: The value of `-i`.
        argument: The argument, for error messages.
        requested_format: The format given with `-f`, if any.
        pattern_type: The value of `-pattern_type`, if any.
        access: Records the files that are read.
        as_image: Whether the input has options that only the demuxers for single images accept.

    Returns:
        The options to put before `-i`, and the name to put after it.

    Raises:
        ArgvNotAllowed: The input is not a session file, or could refer to other files.
    """
    if requested_format == "lavfi":
        graph = compile_graph(name, argument=argument, access=access)
        return [*PROTOCOLS, "-format_whitelist", "lavfi", "-f", "lavfi"], graph
    if name == "-":
        raise ArgvNotAllowed(argument, "there is no standard input: stage the data as a file")
    if requested_format in {"concat", "ffconcat"} or (
        requested_format is None and is_list(*access.find(argument, name))
    ):
        path, _ = access.read(argument, name)
        check_list(argument, path, access)
        return [*PROTOCOLS, "-format_whitelist", f"concat,image2,{PROBED}", "-f", "concat", "-safe", "0"], "./" + path
    if pattern_type == "glob" or (
        pattern_type is None and requested_format in {None, "image2"} and _is_numbered(name, access)
    ):
        return _images(
            name, argument=argument, glob=pattern_type == "glob", requested_format=requested_format, access=access
        )
    if pattern_type == "sequence" and _NUMBERED.search(name):
        return _images(name, argument=argument, glob=False, requested_format=requested_format, access=access)
    return _one_file(name, argument=argument, requested_format=requested_format, access=access, as_image=as_image)


def _one_file(
    name: str, *, argument: str, requested_format: str | None, access: FileAccess, as_image: bool
) -> tuple[list[str], str]:
    path, entry = access.read(argument, name, exists=False)
    if requested_format in {None, "hls"} and extension(path) in {"m3u8", "m3u"} and is_playlist(entry):
        # ffmpeg never sees the playlist, only its segments.
        segments, demuxer = joined_segments(argument, path, access)
        pins = ["-protocol_whitelist", "concat,file,pipe", "-format_whitelist", demuxer, "-f", demuxer]
        return pins, "concat:" + "|".join("./" + segment for segment in segments)
    options = demuxer_options(argument, path, entry, as_image=as_image)
    if requested_format is None:
        return [*PROTOCOLS, *(word for key, value in options.items() for word in ("-" + key, value))], "./" + path
    if requested_format == "image2":
        if extension(path) not in STILL_EXTENSIONS:
            raise ArgvNotAllowed(argument, f"{path!r} does not have an image extension")
        return [*PROTOCOLS, "-format_whitelist", "image2", "-f", "image2", "-pattern_type", "none"], "./" + path
    demuxer = checked_demuxer(requested_format, argument=argument)
    return [*PROTOCOLS, "-format_whitelist", demuxer, "-f", demuxer], "./" + path


def checked_demuxer(requested_format: str, *, argument: str) -> str:
    """Returns the canonical name of a demuxer.

    Raises:
        ArgvNotAllowed: The demuxer is not allowed, such as one for a device, a playlist or a script.
    """
    demuxer = DEMUXER_NAMES.get(requested_format, requested_format)
    if demuxer not in DEMUXERS:
        raise ArgvNotAllowed(f"{argument} with -f {requested_format[:40]}", for_demuxer(demuxer, DEMUXERS))
    return demuxer


def _is_numbered(name: str, access: FileAccess) -> bool:
    # If a staged file has exactly this name, it is that file and not a pattern.
    if not _NUMBERED.search(name) or extension(name) not in STILL_EXTENSIONS:
        return False
    clean = name.removeprefix("./")
    return access.files.entry(clean) is None


def _images(
    name: str, *, argument: str, glob: bool, requested_format: str | None, access: FileAccess
) -> tuple[list[str], str]:
    if requested_format not in {None, "image2"}:
        raise ArgvNotAllowed(argument, "a file name pattern is allowed only for images")
    if extension(name) not in STILL_EXTENSIONS:
        raise ArgvNotAllowed(argument, "a file name pattern must have an image extension")
    folder, last = posixpath.split(name)
    special = "%*?[{\\" if glob else "%"
    if any(character in special for character in folder) or (glob and set("{}\\%") & set(last)):
        raise ArgvNotAllowed(
            argument, "a pattern is allowed only in the last part of a path, and without braces or '%'"
        )
    if not glob and not len(_NUMBERED.findall(last)) == last.count("%") == 1:
        raise ArgvNotAllowed(argument, "a numbered name must contain exactly one number, such as %03d")
    path, _ = access.resolve(argument, name)
    names = access.names(argument)
    if not path.isascii():
        used = next((form for form in spellings(path) if matches(form, glob=glob, names=names)), path)
        path, _ = access.resolve(argument, "./" + used)
    for found in matches(path, glob=glob, names=names):
        real, entry = access.read(argument, "./" + found)
        demuxer_of(argument, real, entry)
    if not glob:
        access.sequences[path] = numbered_expression(path)
    kind = "glob" if glob else "sequence"
    return [*PROTOCOLS, "-format_whitelist", "image2", "-f", "image2", "-pattern_type", kind], "./" + path


def matches(path: str, *, glob: bool, names: Sequence[str]) -> list[str]:
    """Returns the staged files that match a glob or a numbered pattern."""
    folder, last = posixpath.split(path)
    expression = fnmatch.translate(last) if glob else numbered_expression(last)
    return sorted(
        name
        for name in names
        if posixpath.dirname(name) == folder and re.fullmatch(expression, posixpath.basename(name))
    )


def numbered_expression(last: str) -> str:
    """Returns a regular expression for the names that a numbered pattern expands to."""
    return r"-?\d+".join(re.escape(part) for part in _NUMBERED.split(last))
