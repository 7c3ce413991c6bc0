"""Measures a source with ffprobe, and builds the ffmpeg commands for it."""

import json
from dataclasses import dataclass
from fractions import Fraction

import rota

SHORT_SIDE_MAX = 1080
SCALES = (1, 2 / 3, 1 / 3)
"""The renditions, relative to the largest. A large source gives 1080p, 720p and 360p."""
FRAME_RATE_MAX = 60
BITS_PER_PIXEL = 0.1
SEGMENT_S = 4


@dataclass
class Source:
    """An upload as a player shows it. `duration_s` is the length of its picture."""

    duration_s: float
    width: int
    height: int
    frame_rate: float
    has_sound: bool


async def probe(session: rota.Session, path: str) -> Source:
    """Measures a file of the session."""
    probed = await session.ffprobe(["-v", "error", "-show_streams", "-of", "json", path])
    streams = json.loads(probed.stdout)["streams"]
    pictures = [one for one in streams if one.get("codec_type") == "video" and not one["disposition"]["attached_pic"]]
    if not pictures:
        raise rota.Fail("The upload has no video.")
    picture = pictures[0]
    width, height = round(picture["width"] * (_ratio(picture.get("sample_aspect_ratio")) or 1)), picture["height"]
    # A phone stores an upright film on its side. ffmpeg turns it while it decodes.
    if any(round(data.get("rotation", 0)) % 180 == 90 for data in picture.get("side_data_list", ())):
        width, height = height, width
    duration_s = float(picture.get("duration", 0)) or await _span_of_packets(session, path)
    frame_rate = min(_ratio(picture.get("avg_frame_rate")) or 30, FRAME_RATE_MAX)
    return Source(duration_s, width, height, frame_rate, any(one.get("codec_type") == "audio" for one in streams))


async def _span_of_packets(session: rota.Session, path: str) -> float:
    """Returns the picture's length for Matroska and WebM, whose streams state none."""
    entries = ["-select_streams", "V:0", "-show_entries", "packet=pts_time", "-of", "default=nw=1:nk=1"]
    probed = await session.ffprobe(["-v", "error", *entries, path])
    times = [float(word) for word in probed.stdout.split() if word != "N/A"]
    if len(times) < 2:
        raise rota.Fail("The upload is a still image, or has no timestamps.")
    return (max(times) - min(times)) * len(times) / (len(times) - 1)


def _ratio(text: str | None) -> float:
    """Parses `16:9` or `30000/1001`. An unknown value gives 0."""
    try:
        return float(Fraction((text or "0").replace(":", "/")))
    except (ValueError, ZeroDivisionError):
        return 0


def ladder(source: Source) -> list[tuple[int, int]]:
    """Returns the sizes of the renditions, the largest first. None exceeds the source, and H.264 needs even sides."""
    top = min(1, SHORT_SIDE_MAX / min(source.width, source.height))
    return [(_even(source.width * top * scale), _even(source.height * top * scale)) for scale in SCALES]


def _even(side: float) -> int:
    return max(2, round(side) // 2 * 2)


def hls_argv(path: str, folder: str, *, source: Source, sizes: list[tuple[int, int]]) -> list[str]:
    """Returns the command that decodes once, and writes `master.m3u8` and a subfolder for each rendition."""
    # A constant frame rate and forced key frames make all renditions start their segments at the same times.
    graph = f"[0:V:0]fps={source.frame_rate:.5f},split={len(sizes)}" + "".join(f"[in{n}]" for n in range(len(sizes)))
    outputs, variants = [], []
    for n, (width, height) in enumerate(sizes):
        graph += f";[in{n}]scale={width}:{height},setsar=1,format=yuv420p[out{n}]"
        bit_rate = max(50_000, round(width * height * source.frame_rate * BITS_PER_PIXEL))
        outputs += ["-map", f"[out{n}]", f"-b:v:{n}", str(bit_rate), *(["-map", "0:a:0"] if source.has_sound else [])]
        variants.append(f"v:{n},a:{n}" if source.has_sound else f"v:{n}")
    return [
        "-i", path, "-filter_complex", graph, *outputs, "-t", f"{source.duration_s:.3f}",
        "-c:v", "libx264", "-preset", "veryfast", "-force_key_frames", f"expr:gte(t,n_forced*{SEGMENT_S})",
        *(["-c:a", "aac", "-b:a", "128k", "-ac", "2", "-ar", "48000"] if source.has_sound else []),
        "-f", "hls", "-hls_time", str(SEGMENT_S), "-hls_playlist_type", "vod", "-hls_flags", "independent_segments",
        "-var_stream_map", " ".join(variants), "-master_pl_name", "master.m3u8",
        "-hls_segment_filename", f"{folder}/%v/%05d.ts", f"{folder}/%v/index.m3u8",
    ]  # fmt: skip


def thumbnail_argv(path: str, output: str, *, size: tuple[int, int]) -> list[str]:
    """Returns the command that picks a typical frame among the first hundred."""
    graph = f"scale={size[0]}:{size[1]},setsar=1,thumbnail"
    return ["-i", path, "-map", "0:V:0", "-vf", graph, "-frames:v", "1", "-update", "1", output]
