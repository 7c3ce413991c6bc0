"""Reads the MPD of DASH (ISO/IEC 23009-1), and renames the files that it refers to."""

import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from rota.runners.media.playlists.model import (
    RENDITIONS_MAX,
    SEGMENTS_MAX,
    InvalidPlaylist,
    Playlist,
    Rendition,
    Segment,
    is_absolute,
)

URI_CHARACTERS_MAX: Final = 1024
"""As for a key. A template or a base URL is repeated for each segment, so a longer one could fill the memory."""

_DURATION: Final = re.compile(r"P(?:0+Y)?(?:0+M)?(?:(\d+)D)?(?:T(?:([\d.]+)H)?(?:([\d.]+)M)?(?:([\d.]+)S)?)?")
_FIELD: Final = re.compile(r"\$(\w*)(?:%0(\d{1,2})d)?\$")
_URI: Final = re.compile(r"""(\s(?:media|initialization|sourceURL)=["']|<BaseURL(?:\s[^<>]*)?>\s*)([^"'<\n]+)""")


def read(text: str) -> Playlist:
    """Parses an MPD. Raises `InvalidPlaylist` if it is malformed or empty."""
    if "<!DOCTYPE" in text or "\0" in text:
        raise InvalidPlaylist("declares a document type, or is not UTF-8")
    try:
        root = ElementTree.fromstring(text.removeprefix("\ufeff").lstrip())  # noqa: S314 - it declares no entities
        return _playlist_of(root)
    except InvalidPlaylist:
        raise
    except (ElementTree.ParseError, ValueError, KeyError, ArithmeticError) as error:
        raise InvalidPlaylist(f"is not a valid MPD ({str(error)[:60]})") from None


def renamed(text: str, rename: Callable[[str], str]) -> str:
    """Returns the MPD with each URI and template of files replaced by what `rename` returns for it."""
    return _URI.sub(lambda found: found[0] if found[2].rstrip().endswith("/") else found[1] + rename(found[2]), text)


def _playlist_of(root: Element) -> Playlist:
    total_s = _seconds(root.get("mediaPresentationDuration"))
    periods = root.findall("{*}Period")
    if len(root.findall(".//{*}Representation")) > RENDITIONS_MAX:
        raise InvalidPlaylist(f"has more than {RENDITIONS_MAX} renditions")
    renditions, left = [], SEGMENTS_MAX
    for period in periods:
        period_s = _seconds(period.get("duration")) or total_s
        for group in period.findall("{*}AdaptationSet"):
            for representation in group.findall("{*}Representation"):
                rendition = _rendition_of((root, period, group, representation), period_s, left)
                if (left := left - len(rendition.parts[0])) < 0:
                    raise InvalidPlaylist(f"has more than {SEGMENTS_MAX:,} segments")
                # The renditions of different periods need not correspond to each other.
                renditions.append(replace(rendition, stated_s=total_s, is_opaque=True) if periods[1:] else rendition)
    if not renditions:
        raise InvalidPlaylist("lists no segments")
    return Playlist(tuple(renditions), ends_at_s=total_s)


def _rendition_of(levels: Sequence[Element], period_s: float | None, limit: int) -> Rendition:
    """Reads a `Representation`, which is the last of `levels` and inherits from the others."""
    base = ""
    for level in levels:
        base = _joined(base, (level.findtext("{*}BaseURL") or "").strip())
    attributes = {name: value for level in levels[2:] for name, value in level.items()}
    is_film = _type_of(attributes) in ("video", "audio")
    templates = [found for level in levels if (found := level.find("{*}SegmentTemplate")) is not None]
    lists = [found for level in levels if (found := level.find("{*}SegmentList")) is not None]
    stated_s = None
    if templates:
        segments, stated_s = _from_template(templates, attributes, period_s, limit)
    elif lists:
        headers = [_listed(one, "sourceURL", "range") for found in lists for one in found.findall("{*}Initialization")]
        segments = [replace(header, is_header=True) for header in headers[-1:]]
        segments += (_listed(one, "media", "mediaRange") for one in lists[-1].findall("{*}SegmentURL"))
    else:
        segments = [Segment("")]
    part = tuple(replace(segment, uri=_joined(base, segment.uri)) for segment in segments)
    return Rendition((part,), stated_s, is_film=is_film)


def _from_template(
    templates: Sequence[Element], representation: Mapping[str, str], period_s: float | None, limit: int
) -> tuple[list[Segment], float | None]:
    template = {name: value for found in templates for name, value in found.items()}
    scale, first = int(template.get("timescale", 1)), int(template.get("startNumber", 1))
    name, bandwidth = (_bounded(representation.get(attribute, "")) for attribute in ("id", "bandwidth"))
    fields = {"": "$", "RepresentationID": name, "Bandwidth": bandwidth}

    def uri(pattern: str, **more: int) -> str:
        values = {**fields, **more}
        return _bounded(_FIELD.sub(lambda found: str(values[found[1]]).zfill(int(found[2] or 0)), _bounded(pattern)))

    segments = [Segment(uri(template["initialization"]), is_header=True)] if "initialization" in template else []
    if entries := [entry for found in templates for entry in found.findall("{*}SegmentTimeline/{*}S")]:
        times = list(islice(_timeline(entries, (period_s or 0) * scale), limit + 1))
        segments += (Segment(uri(template["media"], Number=first + n, Time=at)) for n, (at, _) in enumerate(times))
        return segments, sum(length for _, length in times) / scale
    count = min(math.ceil((period_s or 0) * scale / int(template["duration"])), limit + 1)
    # The duration of the whole is rounded, and the sound may end before the picture.
    needed = 1 if _type_of(representation) == "audio" else max(1, count - 1)
    segments += (Segment(uri(template["media"], Number=first + n), is_optional=n >= needed) for n in range(count))
    return segments, None


def _type_of(representation: Mapping[str, str]) -> str:
    return representation.get("contentType", representation.get("mimeType", "video")).partition("/")[0]


def _timeline(entries: Sequence[Element], period: float) -> Iterator[tuple[int, int]]:
    """Yields the start and the length of each segment, in ticks."""
    at, first = 0, int(entries[0].get("t", 0))
    for entry in entries:
        at, length, repeats = int(entry.get("t", at)), int(entry.attrib["d"]), int(entry.get("r", 0))
        for _ in range(repeats + 1 if repeats >= 0 else math.ceil((first + period - at) / length)):
            yield at, length
            at += length


def _listed(element: Element, uri_name: str, range_name: str) -> Segment:
    if (text := element.get(range_name)) is None:
        return Segment(element.get(uri_name, ""))
    first, last = map(int, text.split("-"))
    return Segment(element.get(uri_name, ""), (first, max(0, last + 1 - first)))


def _joined(base: str, uri: str) -> str:
    if not uri or is_absolute(uri):
        return uri or base
    return _bounded(base[: base.rfind("/") + 1] + uri)


def _bounded(uri: str) -> str:
    if len(uri) > URI_CHARACTERS_MAX:
        raise InvalidPlaylist(f"has a URI of more than {URI_CHARACTERS_MAX:,} characters")
    return uri


def _seconds(text: str | None) -> float | None:
    if text is None:
        return None
    if (found := _DURATION.fullmatch(text)) is None:
        raise ValueError(f"the duration {text[:20]!r}")
    return sum(float(count or 0) * unit_s for count, unit_s in zip(found.groups(), (86_400, 3600, 60, 1), strict=True))
