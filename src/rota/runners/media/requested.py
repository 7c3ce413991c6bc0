"""Compares a film with the duration and resolution that a spec requests.

A spec states what was ordered and priced, in round figures, so this is more tolerant than a `Media` expectation. A
difference that the film has inherited from a staged source is no fault.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from rota.runners.media.film import Film, Interval, Picture

ROUNDING_S: Final = 1.0
ROUNDING_SHARE: Final = 0.02
KEY_FRAME_INTERVAL_S: Final = 10.0
"""How far a cut can move if streams are copied. It is x264's default interval at 25 frames per second."""
ROUNDING_PIXELS: Final = 2
OTHER_SIDE_FACTOR: Final = 4
"""Scaling that keeps the aspect ratio reaches only one requested side. The other may differ by this factor."""
SMALL_SHARE: Final = 0.99
"""A source with less than this share of the requested pixels need not be scaled up."""

Sources = Sequence[Film | None]
"""The videos that a session has staged. None stands for one that has been deleted or replaced since."""


@dataclass(frozen=True, slots=True)
class Requested:
    """The `requested` object of a spec, and whether the mode is `StreamCopy`."""

    duration_s: float | None
    width: float | None = None
    height: float | None = None
    copies_streams: bool = False

    @property
    def has_size(self) -> bool:
        """Whether a picture is requested."""
        return self.width is not None or self.height is not None

    def mismatch(self, film: Film, sources: Sources = ()) -> str | None:
        """Describes how a film differs from the request, or returns None."""
        if film.picture is None and self.has_size and not film.is_opaque:
            return "it has no video"
        differences = (self.duration_mismatch(film, sources), self._size_mismatch(film.picture, sources))
        return ", and ".join(filter(None, differences)) or None

    def may_inherit(self, film: Film) -> bool:
        """Returns whether a source could explain a film's difference, so that it is worth probing the sources."""
        return self._has_duration(film) or self.missing_end(film) is not None

    def missing_end(self, film: Film) -> Interval | None:
        """Returns the time that a picture lacks, if an encoder may have dropped duplicate frames at its end."""
        if self.duration_s is None or film.picture is None or self.is_duration(film.picture.duration_s):
            return None
        end = Interval(film.picture.duration_s, self.duration_s - film.picture.duration_s)
        # Without sound, the file ends with its last frame.
        is_plausible = end.duration_s <= end.start_s if film.sound_s is None else self.is_duration(film.duration_s)
        return end if is_plausible and end.duration_s > 0 else None

    def duration_mismatch(self, film: Film, sources: Sources = ()) -> str | None:
        """Describes how a film's duration, or that of its picture, differs from the request, or returns None."""
        picture = film.picture
        if self.duration_s is None or any(self._shows_all_of(film, source) for source in sources):
            return None
        if film.reported is not None and self.duration_mismatch(film.reported, sources) is None:
            return None
        wrong = f"it lasts {film.duration_s:g} s, not {self.duration_s:g} s"
        if picture is None or not self._has_duration(film):
            return None if self.is_duration(film.duration_s) else wrong
        if self.is_duration(picture.duration_s):
            overhang_s = film.duration_s - picture.duration_s
            return None if self.is_duration(film.duration_s) or _has_overhang(sources, overhang_s) else wrong
        # Few formats say how long the last frame lasts. A single frame is a still image that goes with the sound.
        is_still = picture.gap_s == 0 and self.is_duration(film.duration_s)
        if is_still or self.is_duration(min(self.duration_s, picture.duration_s + (picture.gap_s or 0))):
            return None
        if 2 * picture.duration_s >= film.duration_s and _has_overhang(sources, self.duration_s - picture.duration_s):
            return None
        return f"its picture lasts {picture.duration_s:g} s, not {self.duration_s:g} s"

    def is_duration(self, length_s: float) -> bool:
        """Returns whether a length is the requested one, within the tolerance."""
        if self.duration_s is None:
            return True
        tolerance_s = max(ROUNDING_S, self.duration_s * ROUNDING_SHARE)
        if self.copies_streams:
            is_longer = length_s > self.duration_s
            cut_s = KEY_FRAME_INTERVAL_S if is_longer else min(KEY_FRAME_INTERVAL_S, self.duration_s / 2)
            tolerance_s = max(tolerance_s, cut_s)
        return abs(length_s - self.duration_s) <= tolerance_s

    def _has_duration(self, film: Film) -> bool:
        return film.picture is not None and any(
            map(self.is_duration, (film.picture.duration_s, film.duration_s, film.stated_s))
        )

    def _shows_all_of(self, film: Film, source: Film | None) -> bool:
        """Returns whether a short picture lacks nothing of a source that has the requested duration."""
        if source is None or source.picture is None or (end := self.missing_end(film)) is None:
            return False
        source_s = source.picture.duration_s if film.sound_s is None else source.duration_s
        last_frame_s = min(source.picture.gap_s or 0, max(0, (self.duration_s or 0) - source_s))
        is_complete = end in source.stills or abs(source.picture.duration_s - end.start_s) <= ROUNDING_S / 2
        return is_complete and self.is_duration(source_s + last_frame_s)

    def _size_mismatch(self, picture: Picture | None, sources: Sources) -> str | None:
        if picture is None or not self.has_size or None in sources:
            return None
        width, height = picture.stored
        sizes = [picture.stored, picture.shown, *([(height, width)] if picture.is_rotated else [])]
        originals = [source.picture for source in sources if source is not None and source.picture is not None]
        # An order such as 1280x720 names a quality, at which an upright film stays upright.
        orders_upright = (self.width or math.inf) < (self.height or 0)
        stays_upright = picture.is_upright and not orders_upright and any(one.is_upright for one in originals)
        # ffprobe gives the size of an upright phone film as it is stored, and ffmpeg turns it.
        may_turn = stays_upright or any(one.is_rotated for one in originals)
        turned = [replace(self, width=self.height, height=self.width)] if may_turn else []
        for request in (self, *turned):
            if any(request._fits(size) for size in sizes):
                return None
            if any(request._is_not_enlarged(picture, original) for original in originals):
                return None
        width, height = picture.shown
        return f"its size is {width}x{height}, not {self.width or width}x{self.height or height}"

    def _fits(self, size: tuple[int, int]) -> bool:
        sides = self._sides(size)
        return any(abs(found - wanted) <= ROUNDING_PIXELS for found, wanted in sides) and all(
            max(side) <= min(side) * OTHER_SIDE_FACTOR for side in sides
        )

    def _is_not_enlarged(self, picture: Picture, original: Picture) -> bool:
        """Returns whether a source is smaller than requested, and the picture has its size or the next smaller one."""
        is_small = math.prod(found / wanted for found, wanted in self._sides(original.shown)) < SMALL_SHARE
        return is_small and max(original.shown) / 2 < max(picture.shown) <= max(original.shown) + ROUNDING_PIXELS

    def _sides(self, size: tuple[int, int]) -> list[tuple[int, float]]:
        return [(found, wanted) for found, wanted in zip(size, (self.width, self.height), strict=True) if wanted]


def _has_overhang(sources: Sources, overhang_s: float) -> bool:
    """Returns whether a source goes on for about this long after its picture has ended, or longer."""
    least_s = overhang_s - ROUNDING_S / 2
    return any(
        source is None or (source.picture and source.stated_s - source.picture.duration_s >= least_s)
        for source in sources
    )


def requested_of(spec: Mapping[str, Any], mode: str | None) -> Requested | None:
    """Returns what a spec requests, if anything. As for the price, only positive numbers count."""
    fields = spec.get("requested")
    if not isinstance(fields, Mapping):
        return None
    duration_s, width, height = (_positive(fields.get(name)) for name in ("durationSec", "width", "height"))
    if not (duration_s or width or height):
        return None
    return Requested(duration_s, width, height, (mode or spec.get("mode")) == "StreamCopy")


def _positive(value: object) -> float | None:
    return value if isinstance(value, int | float) and not isinstance(value, bool) and value > 0 else None
