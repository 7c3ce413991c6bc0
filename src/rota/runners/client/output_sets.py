"""Names the files of `publish_set`, and the keys that keep one set from being played as a part of another.

A store cannot replace several objects at once. So every file that a playlist refers to gets a name that no other set
has, and the playlists are rewritten to use those names. Replacing a playlist then switches a player from one complete
set to another.
"""

import hashlib
import posixpath
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from rota.errors import OpFailed
from rota.interfaces.sessions import WorkspaceEntry
from rota.runners.client.results import invalid_result
from rota.runners.codes import OpCode
from rota.runners.media.expectation import Media, media_of
from rota.runners.media.file_types import kind_of
from rota.runners.media.playlists.formats import is_playlist, read_playlist, renamed
from rota.runners.media.playlists.model import InvalidPlaylist, is_absolute, names_of, with_prefix


@dataclass(frozen=True, slots=True)
class SetRequest:
    """The arguments of `publish_set`.

    Attributes:
        paths: The path of each file in the session, by its name in the set.
        folder: The folder in the store, with a final slash.
        expect: The expectations, by name.
        expect_of_films: The expectation for each playlist and each audio or video file.
    """

    paths: Mapping[str, str]
    folder: str
    expect: Mapping[str, Media]
    expect_of_films: Media | None = None

    def expectation(self, name: str) -> Media | None:
        """Returns what the caller expects of a file that no playlist refers to."""
        expect, kind = self.expect_of_films, _kind_of(name)
        if expect is None or kind not in ("video", "audio"):
            return self.expect.get(name)
        describes_video = expect.video or expect.width or expect.height
        if kind == "audio" and describes_video and "video" in map(_kind_of, self.paths):
            duration_s = expect.audio_duration_s or expect.duration_s
            # `audio=True` also keeps this from being the empty expectation, which marks a side file.
            return Media(duration_s=duration_s, tolerance_s=expect.tolerance_s, audio=expect.audio or True)
        return expect


def set_request(paths: Mapping[str, str], to: str, expect: object) -> SetRequest:
    """Checks the arguments of `publish_set`. Raises `TypeError` or `ValueError` for an invalid `expect`."""
    if not paths:
        raise OpFailed("There are no files to publish as a set.", code=OpCode.INVALID_PATH, retryable=False)
    folder = to.removesuffix("/") + "/"
    if not isinstance(expect, Mapping):
        return SetRequest(paths, folder, {}, media_of(expect))
    if unknown := [name for name in expect if name not in paths]:
        raise ValueError(f"expect names {unknown[0]!r}, which is not in the set. Use a name such as {min(paths)!r}.")
    return SetRequest(paths, folder, {name: media for name in expect if (media := media_of(expect[name])) is not None})


def paths_named(paths: Iterable[str]) -> dict[str, str]:
    """Returns the paths of a set by their names, if the caller has listed them."""
    return {posixpath.normpath(path): path for path in paths}


def paths_below(folder: str, entries: Iterable[WorkspaceEntry]) -> dict[str, str]:
    """Returns the paths of a set by their names, from the runner's listing of its folder."""
    depth = 0 if (folder := posixpath.normpath(folder)) == "." else folder.count("/") + 1
    paths = [entry.path for entry in entries if entry.kind != "directory"]
    if paths == [folder]:
        return {posixpath.basename(folder): folder}
    if any(path.count("/") < depth for path in paths):
        raise invalid_result(f"The runner has listed a file outside {folder[:200]!r}.")
    return {path.split("/", depth)[depth]: path for path in paths}


def version_of(folder: str, token: str) -> str:
    """Returns the start of the unique file names of a set. `token` has 12 random hexadecimal digits."""
    return f"{_mark_of(folder)}{token}-"


def versions_in(playlist: bytes, folder: str) -> set[str]:
    """Returns the versions that a stored playlist refers to, of the sets that were published to exactly this folder."""
    return set(re.findall(rf"\b{_mark_of(folder)}[0-9a-f]{{12}}-", playlist.decode(errors="replace")))


def versioned(name: str, content: bytes, names: Collection[str], version: str) -> tuple[bytes, set[str]]:
    """Returns a playlist that refers to the unique names of the set's files, and the original names of those files.

    Raises:
        InvalidPlaylist: It is malformed, or refers to a file in a way that cannot be rewritten.
    """
    playlist = read_playlist(content)
    # An absolute URL of a key leads to a key server.
    uris = [*playlist.uris(), *(uri for uri in playlist.extras if not is_absolute(uri))]
    found = {uri: inner for uri in uris for inner in reversed(names_of(name, uri)) if inner in names}
    others = {*uris, *playlist.extras} - found.keys()
    rewritten = renamed(content, lambda uri: uri if uri in others else with_prefix(uri, version))
    for before, after in zip(playlist.uris(), read_playlist(rewritten).uris(), strict=True):
        is_right = after == with_prefix(before, version) if before in found else after == before
        if not is_right and (before in found or is_absolute(before)):
            raise InvalidPlaylist(f"refers to {before[:100]!r} in a form that a set does not support")
    return rewritten, set(found.values())


def _kind_of(name: str) -> str | None:
    return "video" if is_playlist(name) else kind_of(name)


def _mark_of(folder: str) -> str:
    return hashlib.sha256(folder.encode()).hexdigest()[:6]
