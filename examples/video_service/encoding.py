"""Measures a source with ffprobe, and builds the ffmpeg commands for it."""

import json
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

import rota

SHORT_SIDE_MAX = 1080
SCALES = (1, 2 / 3, 1 / 3)
"""The renditions, relative to the largest. A large source gives 1080p, 720p and 360p."""
FRAME_RATE_MIN = 2
FRAME_RATE_MAX = 60
BITS_PER_PIXEL = 0.1
SEGMENT_S = 4
GAP_S = 0.1
"""`aresample=async=1` fills only a longer gap in a sound."""
ANALYSIS = ["-analyzeduration", "600M", "-probesize", "200M"]
"""Finds a picture or a sound that starts late in MPEG-TS, within ten minutes or 200 MB."""


@dataclass
class Source:
    """An upload as a player shows it. Its picture and its sound may end at different times."""

    width: int
    height: int
    frame_rate: float
    picture_end_s: float
    sound_end_s: float = 0
    sound_start_s: float = 0

    @property
    def duration_s(self) -> float:
        """The time until both have ended."""
        return max(self.picture_end_s, self.sound_end_s)

    @property
    def has_sound(self) -> bool:
        """Whether it has any sound."""
        return self.sound_end_s > 0


async def probe(session: rota.Session, path: str) -> Source:
    """Measures a file of the session."""
    probed = await _describe(session, path)
    streams = probed["streams"]
    pictures = [one for one in streams if one.get("codec_type") == "video" and not one["disposition"]["attached_pic"]]
    if not pictures:
        raise rota.Fail("The upload has no video.")
    picture = pictures[0]
    width, height = round(picture["width"] * (_ratio(picture.get("sample_aspect_ratio")) or 1)), picture["height"]
    # A phone stores an upright film on its side. ffmpeg turns it while it decodes.
    if any(round(data.get("rotation", 0)) % 180 == 90 for data in picture.get("side_data_list", ())):
        width, height = height, width
    frame_rate = min(max(_ratio(picture.get("avg_frame_rate")) or 30, FRAME_RATE_MIN), FRAME_RATE_MAX)
    sounds = [one for one in streams if one.get("codec_type") == "audio"]
    played = [picture, *sounds[:1]]
    start_s = float(probed["format"].get("start_time", 0))
    # ASF gives each stream the length of the whole file.
    if all(float(one.get("duration", 0)) for one in played) and probed["format"]["format_name"] != "asf":
        ends_s = [float(one.get("start_time", 0)) + float(one["duration"]) for one in played]
        if "mp4" in probed["format"]["format_name"]:
            ends_s[0] = max(ends_s[0], await _last_frame_s(session, path, after_s=ends_s[0]) + 1 / frame_rate)
        ends_s = [end_s - start_s for end_s in ends_s]
    else:
        ends_s = await _measure_ends(session, path)
    if round(max(ends_s) * frame_rate) < 2:
        raise rota.Fail("The upload is a still image.")
    source = Source(width, height, frame_rate, *ends_s)
    if sounds:
        source.sound_start_s = float(sounds[0].get("start_time", start_s)) - start_s
    return source


async def _describe(session: rota.Session, path: str) -> dict[str, Any]:
    probed = await session.ffprobe(["-v", "error", *ANALYSIS, "-show_format", "-show_streams", "-of", "json", path])
    return dict(json.loads(probed.stdout))


async def _last_frame_s(session: rota.Session, path: str, *, after_s: float) -> float:
    """Returns when the last frame is shown. At a variable frame rate, that can be long after an MP4's stated end."""
    entries = ["-select_streams", "V:0", "-show_entries", "packet=pts_time,flags", "-of", "json=compact=1"]
    probed = await session.ffprobe(["-v", "error", "-read_intervals", f"{after_s:.3f}%", *entries, path])
    shown = [one for one in json.loads(probed.stdout).get("packets", ()) if "D" not in one["flags"]]
    return max((float(one.get("pts_time", 0)) for one in shown), default=0)


async def _measure_ends(session: rota.Session, path: str) -> list[float]:
    """Returns when the picture and the sound end, for formats such as Matroska, whose streams do not state that.

    ffmpeg tags each stream of a copy with its end. A list of a long film's packets would be too large to return.
    """
    await session.ffmpeg([*ANALYSIS, "-i", path, "-map", "0:V:0", "-map", "0:a:0?", "-c", "copy", "copy.mkv"])
    ends = [one["tags"]["DURATION"].split(":") for one in (await _describe(session, "copy.mkv"))["streams"]]
    return [int(hours) * 3600 + int(minutes) * 60 + float(seconds) for hours, minutes, seconds in ends]


def _ratio(text: str | None) -> float:
    """Parses `16:9` or `30000/1001`. An unknown value gives 0."""
    try:
        return float(Fraction((text or "0").replace(":", "/")))
    except ValueError, ZeroDivisionError:
        return 0


def ladder(source: Source) -> list[tuple[int, int]]:
    """Returns the sizes of the renditions, the largest first. None exceeds the source, and H.264 needs even sides."""
    top = min(1, SHORT_SIDE_MAX / min(source.width, source.height))
    return [(_even(source.width * top * scale), _even(source.height * top * scale)) for scale in SCALES]


def _even(side: float) -> int:
    return max(2, round(side) // 2 * 2)


def hls_argv(path: str, folder: str, *, source: Source, sizes: list[tuple[int, int]]) -> list[str]:
    """Returns the command that decodes once, and writes `master.m3u8` and a subfolder for each rendition.

    ffmpeg restarts a filter graph when the size or the format of an input changes. Options that pad from time 0, such
    as `fps=start_time=0` and `aresample=first_pts=0`, would then pad again, and delay the rest of the film.
    """
    # A constant frame rate and forced key frames make all renditions start their segments at the same times.
    graph = f"[0:V:0]fps={source.frame_rate:.5f}"
    # The shorter stream is padded only by what was measured, so that a truncated upload is still refused.
    graph += f",tpad=stop_mode=clone:stop_duration={source.duration_s - source.picture_end_s:.3f}"
    graph += f",trim=end={source.duration_s:.3f},split={len(sizes)}" + "".join(f"[in{n}]" for n in range(len(sizes)))
    # With `-af`, which gives each rendition a graph of its own, ffmpeg 8 can hang on a short sound.
    sound = ["-filter_complex", _sound_graph(source, len(sizes))] if source.has_sound else []
    outputs, variants = [], []
    for n, (width, height) in enumerate(sizes):
        graph += f";[in{n}]scale={width}:{height},setsar=1,format=yuv420p[out{n}]"
        bit_rate = max(50_000, round(width * height * source.frame_rate * BITS_PER_PIXEL))
        outputs += ["-map", f"[out{n}]", f"-b:v:{n}", str(bit_rate), *(["-map", f"[a{n}]"] if source.has_sound else [])]
        variants.append(f"v:{n},a:{n}" if source.has_sound else f"v:{n}")
    # Padding is produced only when a gap ends. The muxer must wait for it, or segments lack a stream. Waiting for a
    # sound keeps the pictures in memory, so that wait is shorter.
    wait_s = 60 if max(source.sound_start_s, source.duration_s - source.sound_end_s) > 60 else 600
    return [
        *ANALYSIS, "-i", path, "-filter_complex", graph, *sound, *outputs, "-fps_mode", "cfr",
        "-c:v", "libx264", "-preset", "veryfast", "-force_key_frames", f"expr:gte(t,n_forced*{SEGMENT_S})",
        *(["-c:a", "aac", "-b:a", "128k", "-ac", "2", "-ar", "48000"] if source.has_sound else []),
        "-f", "hls", "-hls_time", str(SEGMENT_S), "-hls_playlist_type", "vod", "-hls_flags", "independent_segments",
        "-var_stream_map", " ".join(variants), "-master_pl_name", "master.m3u8", "-max_interleave_delta", f"{wait_s}M",
        "-hls_segment_filename", f"{folder}/%v/%05d.ts", f"{folder}/%v/index.m3u8",
    ]  # fmt: skip


def _sound_graph(source: Source, renditions: int) -> str:
    """Returns the filters that fill the time before, within and after the sound with silence."""
    graph = "[0:a:0]"
    if source.sound_start_s > GAP_S:
        # Moving the first frame to time 0, muted, turns a late start into a gap.
        graph += f"asetpts='if(eq(N,0)*between(T,{GAP_S},{source.sound_start_s + 0.5:.3f}),0,PTS)',"
        graph += "volume=0:enable='eq(t,0)',"
    graph += f"aresample=async=1,apad=pad_dur={source.duration_s - source.sound_end_s:.3f}"
    return graph + f",asplit={renditions}" + "".join(f"[a{n}]" for n in range(renditions))


def thumbnail_argv(path: str, output: str, *, size: tuple[int, int]) -> list[str]:
    """Returns the command that picks a typical frame among the first hundred."""
    graph = f"scale={size[0]}:{size[1]},setsar=1,thumbnail"
    return [*ANALYSIS, "-i", path, "-map", "0:V:0", "-vf", graph, "-frames:v", "1", "-update", "1", output]
