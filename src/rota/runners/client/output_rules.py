"""Decides what each output of a session must be, from its name, the spec and the caller's expectation.

See "Verifying outputs" in docs/guide/object-stores.md.
"""

import posixpath
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, NoReturn

from rota.errors import ObjectError, VerificationFailed
from rota.interfaces.sessions import SessionRequest
from rota.objects.keys import check_final_key
from rota.runners.client.boundary import check_inside
from rota.runners.codes import JobType
from rota.runners.media.file_types import DOCUMENTS, FILE_TYPES, extension_of, formats_differ
from rota.runners.media.requested import Requested, requested_of

_SEGMENTS: Final = re.compile(r"(^-f |\bf=)(dash|hls|s?segment|stream_segment)\b|\.(m3u8|mpd)\b")
"""Matches an option and its value if they make ffmpeg write segments, also through the muxer `tee`."""
_TYPESCRIPT: Final = frozenset({".ts", ".mts"})


def _refuse(difference: str) -> NoReturn:
    raise spec_error(difference)


@dataclass(frozen=True, slots=True)
class MediaRules:
    """What one media output must satisfy, besides the caller's expectation.

    Attributes:
        extension: Its format, as a key of `FILE_TYPES`.
        requested: What the spec requests, if this may be the main output.
        on_match: Called if the output matches `requested`.
        spot_checks: At how many places to decode it.
        on_mismatch: Called with the difference from `requested`, if the caller expects nothing. Unless it raises, the
            output is stored.
    """

    extension: str
    requested: Requested | None
    on_match: Callable[[], None]
    spot_checks: int
    on_mismatch: Callable[[str], Awaitable[None]] = _refuse


class OutputRules:
    """The rules for the outputs of one session, or of all sessions of a workspace."""

    def __init__(self, request: SessionRequest) -> None:
        self._request = request
        self._main: dict[str, str] = {}
        self._mismatches: dict[str, tuple[str, str]] = {}
        self._step = request.step_key()
        self._has_segments = False
        self._whole_files: set[str] = set()

    def note_command(self, argv: Sequence[str]) -> None:
        """Records an ffmpeg command. Segments may be encrypted or lack a header, so they cannot be probed."""
        for option, word in pairwise(argv):
            # Options such as -hls_segment_filename name segments.
            if option != "-i" and not option.endswith("name"):
                self._has_segments |= _SEGMENTS.search(f"{option} {word}") is not None
                self._whole_files.add(posixpath.normpath(word))

    def of(self, path: str, to: str | None) -> MediaRules | None:
        """Returns the rules for publishing a file, or None if it is not media.

        Raises:
            ObjectError: The file cannot be stored at `to`.
        """
        if to is not None:
            check_inside(self._request, check_final_key(to))
        extension = extension_of(typed_name(path, to))
        if extension not in FILE_TYPES or (extension in _TYPESCRIPT and self._request.job_type == JobType.REMOTION):
            return None
        if to is not None and extension_of(to) in DOCUMENTS:
            raise wrong_extension(path, to)
        kind, name = FILE_TYPES[extension].kind, to or path
        is_segment = self._has_segments and kind != "image" and posixpath.normpath(path) not in self._whole_files
        if is_segment and not formats_differ(path, name):
            return None
        spots = 0 if kind == "image" else self._request.spot_checks
        return MediaRules(extension, self._requested(kind, name), lambda: self._main.update({kind: name}), spots)

    def note_mismatch(self, rules: MediaRules, name: str, difference: str) -> None:
        """Records an output that differs from the spec. It is a side file if the main output follows.

        Raises:
            VerificationFailed: It would replace the main output. Or a step inside the block would record it as
                delivered, and a retry would then skip both the step and the verdict.
        """
        kind = FILE_TYPES[rules.extension].kind
        if self._main.get(kind) == name or self._request.step_key() != self._step:
            raise spec_error(difference)
        self._mismatches[name] = (kind, difference)

    def unmatched(self, name: str) -> str | None:
        """Returns the difference that was noted for an output, or None if a main output makes it a side file."""
        kind, difference = self._mismatches[name]
        return None if kind in self._main or "video" in self._main else difference

    def _requested(self, kind: str, name: str) -> Requested | None:
        request = self._request
        requested = requested_of(request.spec, request.mode)
        # The spec of an extract session describes its input.
        if requested is None or kind == "image" or request.job_type == JobType.EXTRACT:
            return None
        if kind == "audio" and (requested.width or requested.height or "video" in self._main):
            return None
        return requested if self._main.get(kind, name) == name else None


def typed_name(path: str, to: str | None) -> str:
    """Returns the name that states an output's format: its key if that has a media extension, or else its path."""
    return to if to is not None and extension_of(to) in FILE_TYPES else path


def render_path(output: str, to: str | None) -> str:
    """Returns the file to render into. Raises `ObjectError` if the caller's choice contradicts the key."""
    if output == "out/video.mp4":
        # Renderers do not know the rarer extensions of MP4, such as .m4v.
        follows_key = to is not None and (formats_differ("video.mp4", to) or extension_of(to) == ".mov")
        return f"out/video{extension_of(to) if to and follows_key else '.mp4'}"
    if to is not None and formats_differ(output, to):
        raise wrong_extension(output, to)
    return output


def spec_error(difference: str) -> VerificationFailed:
    """Returns the error for a main output that is not what the spec requests."""
    return VerificationFailed(
        f"The output does not match the spec: {difference}. If it is a side file, such as a preview, publish it with "
        "expect=rota.Media()."
    )


def wrong_extension(path: str, to: str) -> ObjectError:
    """Returns the error for a key whose extension names another format than that of the file."""
    return ObjectError(
        f"Cannot store {path[:200]!r} as {to[:200]!r}: the formats differ. Convert the file, or use a key that ends "
        f"in {extension_of(path)}."
    )
