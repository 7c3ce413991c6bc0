"""Decides whether a film has lost a part of its sound.

Many healthy films have less sound than picture, so only their sources can show that some is missing.
"""

from rota.runners.media.film import Film
from rota.runners.media.requested import Requested, Sources


def has_short_sound(film: Film) -> bool:
    """Returns whether a film's sound is shorter than the film, so that it is worth probing the sources."""
    return film.sound_s is not None and _is_shorter(film.sound_s, film.duration_s)


def lost_sound(film: Film, sources: Sources) -> str | None:
    """Describes a sound that is shorter than any source explains, or returns None."""
    known = [source for source in sources if source is not None]
    sounds_s = [source.sound_s for source in known if source.sound_s is not None]
    if film.sound_s is None or not sources or len(sounds_s) < len(sources):
        return None
    silence_s = sum(source.duration_s for source in known) - sum(sounds_s)
    expected_s = min(*sounds_s, film.duration_s - silence_s)
    # An edited film may have silent titles.
    is_edited = not all(Requested(source.duration_s).is_duration(film.duration_s) for source in known)
    if _is_shorter(film.sound_s, expected_s / 2 if is_edited else expected_s):
        return (
            f"its sound lasts {film.sound_s:g} s, although its source has {expected_s:g} s. "
            "If the rest is meant to be silent, fill it with ffmpeg's apad filter"
        )
    return None


def _is_shorter(length_s: float, expected_s: float) -> bool:
    return length_s < expected_s and not Requested(expected_s).is_duration(length_s)
