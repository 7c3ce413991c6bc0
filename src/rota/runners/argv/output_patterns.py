"""Validates the names that multi-file muxers derive from their output name: numbered, dated and sibling files.

None of these names may lead out of the session, including through an existing symbolic link.
"""

import posixpath
import re
from collections.abc import Sequence

from rota.errors import ArgvNotAllowed
from rota.runners.argv.files import FileAccess, wildcard

MANY_FILES = frozenset({"hls", "dash", "segment", "stream_segment", "ssegment", "image2", "webm_chunk"})
"""The muxers that write other files besides the named output."""

CONVERSION = re.compile(r"%(?:0?\d*d|[aAbBFHIYjmdMpSsTuwyGV]|v|%)")
"""The allowed conversions: numbers, the variant name, and date fields that cannot produce a slash."""

DASH_FIELD = re.compile(r"\$(?:RepresentationID|Number|Bandwidth|Time|ext|SubNumber)?(?:%0?\d*d)?\$")


def written_files(muxer: str, name: str, *, argument: str, access: FileAccess) -> str:
    """Resolves the output name of a multi-file muxer, and records the other files that it writes by default.

    Args:
        muxer: One of `MANY_FILES`.
        name: The output name as ffmpeg receives it.
        argument: The argument, for error messages.
        access: Records the files that may be written.

    Raises:
        ArgvNotAllowed: One of the names leads outside the session.
    """
    path = written_pattern(name, argument=argument, access=access)
    if muxer == "dash":
        access.check_links(argument, prefix=posixpath.splitext(path)[0] + "-stream")  # for `-single_file`
        names = r"(?:init|chunk)-stream.*|master\.m3u8|media_\d+\.m3u8"
        access.write_pattern(argument, "./" + path, f"(?:{names})")
    if muxer == "hls":
        stem = re.escape(posixpath.splitext(posixpath.basename(path))[0])
        names = stem + r"-?\d*\.(?:ts|m4s|vtt|mp4)|init\.mp4|" + stem + r"_vtt\.m3u8"
        access.write_pattern(argument, "./" + path, f"(?:{names})")
    return path


def written_pattern(name: str, *, argument: str, access: FileAccess) -> str:
    """Resolves an output name that may contain numbers, dates or DASH template fields.

    Args:
        name: The name as ffmpeg receives it.
        argument: The argument, for error messages.
        access: Records the files that may be written.

    Raises:
        ArgvNotAllowed: The name leads outside the session, or has a conversion that could.
    """
    if "%" in CONVERSION.sub("", name):
        raise ArgvNotAllowed(argument, "a name may contain only numbers (%03d), dates (%Y%m%d-%H%M%S), %v and %%")
    bare = DASH_FIELD.sub("", CONVERSION.sub("", name))
    if "%" not in name and bare == name:
        return access.write(argument, name)
    folder, last = posixpath.split(name)
    if CONVERSION.sub("", folder.replace("%v", "")) != folder.replace("%v", ""):
        raise ArgvNotAllowed(argument, "numbers and dates are allowed only in the last part of a name")
    if "%T" in last:
        raise ArgvNotAllowed(argument, "%T produces colons, which are not allowed in names")
    if "%v" in name.lower() or DASH_FIELD.search(folder):
        # The variants' names become parts of folders and of further files, so any link could be on the way.
        access.check_links(argument, prefix="")
    pieces = re.split(CONVERSION.pattern + r"|\$(?:\w*)(?:%0?\d*d)?\$", last)
    return access.write_pattern(argument, name, wildcard(pieces))


def check_appended_playlist(output: str, *, argument: str, access: FileAccess) -> None:
    """Validates the existing playlist that `append_list` continues, because ffmpeg may delete its segments.

    Args:
        output: The resolved path of the playlist.
        argument: The option, for error messages.
        access: Provides the session's files.

    Raises:
        ArgvNotAllowed: The playlist cannot be read, or names a file that is not below its folder.
    """
    if "%" in output:
        raise ArgvNotAllowed(argument, "append_list requires a single playlist, without numbers in its name")
    if access.files.entry(output) is None:
        return
    for line in re.split(r"[\r\n\0]", access.text(argument, output)):
        if line and not line.startswith("#"):
            check_sibling_name(line, output, argument=f"{argument}, {output!r}", access=access)


def check_key_files(output: str, masters: Sequence[str], *, argument: str, access: FileAccess) -> None:
    """Records the key that `hls_enc` writes, which is named after the output or after its master playlist."""
    for playlist in (posixpath.basename(output), *masters):
        check_sibling_name(f"./{playlist}.key", output, argument=argument, access=access)


def check_sibling_name(name: str, output: str, *, argument: str, access: FileAccess) -> str:
    """Validates a name that a muxer resolves relative to its output's folder, and returns it unchanged.

    Args:
        name: The name as given.
        output: The path of the output.
        argument: The option, for error messages.
        access: Records the files that may be written.

    Raises:
        ArgvNotAllowed: The name leads outside the output's folder.
    """
    if name.startswith("/") or ".." in name.split("/"):
        raise ArgvNotAllowed(argument, f"the path is not below the output's folder ({name[:60]!r})")
    access.resolve(argument, name)
    folder = posixpath.dirname(output)
    # If the folder contains `%v`, the hls muxer writes the master playlist next to the variants' folders.
    for each in {folder, posixpath.dirname(folder)} if "%v" in folder else {folder}:
        written_pattern("./" + posixpath.join(each, name), argument=argument, access=access)
    return name
