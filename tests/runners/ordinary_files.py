"""Makes small files in the formats that people have, including those that a signature alone does not identify."""

import random
import shutil
import struct
import zlib
from pathlib import Path

from tests.runners.sessions import features_of, run

FRAMES = 10
SOURCES = ["-f", "lavfi", "-i", "testsrc2=s=64x48:r=25:d=0.4", "-f", "lavfi", "-i", "sine=r=48000:d=0.4"]
STILL = "-frames:v 1 -update 1"

# The name of each file and its output options. A file is left out if the build lacks an encoder that is named here.
ENCODED = {
    **dict.fromkeys(["a.mp4", "a.mov", "a.mkv", "a.ts", "a.m2ts", "a.flv", "a.nut", "a.3gp"], "-c:v libx264 -c:a aac"),
    **dict.fromkeys(["a.avi", "a.wmv", "a.mpg", "a.vob", "a.wtv", "a.y4m", "a.m2v", "a.mjpeg", "a.gif", "a.rm"], ""),
    **dict.fromkeys(["a.wav", "a.w64", "a.aiff", "a.au", "a.caf", "a.flac", "a.aac", "a.m4a", "a.ac3"], "-vn"),
    **dict.fromkeys(["a.mp2", "a.wv", "a.tta", "a.wma", "a.voc", "a.oga", "a.ul", "a.sw", "a.latm", "a.eac3"], "-vn"),
    **dict.fromkeys(["a.jpg", "a.bmp", "a.tiff", "a.tga", "a.ppm", "a.pgm", "a.dpx", "a.jp2", "a.pcx", "a.sgi"], STILL),
    "a.qoi": f"{STILL} -c:v qoi",
    "a.webp": f"{STILL} -c:v libwebp -f image2",
    "a.avif": "-frames:v 1 -c:v libaom-av1 -cpu-used 8",
    "animated.avif": "-c:v libaom-av1 -cpu-used 8",
    "a.webm": "-c:v libvpx -c:a libopus",
    "a.ivf": "-c:v libvpx",
    "a.ogg": "-vn -c:a libvorbis",
    "a.opus": "-c:a libopus",
    "a.mp3": "-vn -c:a libmp3lame -id3v2_version 0",
    "a.dts": "-c:a dca -strict -2",
    "a.mxf": "-c:v mpeg2video",
    "a.h264": "-c:v libx264",
    "a.hevc": "-c:v libx265 -x265-params log-level=none",
    "raw.m4v": "-an -c:v mpeg4 -f m4v",
    "rf64.wav": "-rf64 always",
    "fragmented.mp4": "-c:v mpeg4 -movflags frag_keyframe+empty_moov",
    "camera.mjpg": "-an -f mpjpeg",
    "small.jpg": f"{STILL} -s 16x12",
    "large.jpg": f"{STILL} -s 320x240 -q:v 2",
}

SRT = "1\n00:00:00,000 --> 00:00:00,200\nGrüße\n\n2\n00:00:00,200 --> 00:00:00,400\nBye\n"
SUBTITLES = {
    "a.srt": SRT,
    "a.vtt": "WEBVTT\n\n00:00.000 --> 00:00.200\nHello\n",
    "a.ass": "[Script Info]\nScriptType: v4.00+\n\n[Events]\nFormat: Layer, Start, End, Style, Text\n"
    "Dialogue: 0,0:00:00.00,0:00:00.20,Default,Hello\n",
    "a.smi": "<SAMI>\n<BODY>\n<SYNC Start=0><P>Hello\n<SYNC Start=200><P>Bye\n</BODY>\n</SAMI>\n",
    "a.sub": "{1}{5}Hello\n{6}{8}Again\n{9}{10}Bye\n",
    "a.lrc": "[00:00.00]Hello\n[00:00.20]Bye\n",
    "microdvd.srt": "{1}{5}Hello\n{6}{8}Again\n{9}{10}Bye\n",
}

RENAMED = {
    "matroska.mp4": "a.mkv",
    "mp4": "a.mp4",
    "ts.mp4": "a.ts",
    "wav.mp3": "a.wav",
    "aac.mp3": "a.aac",
    "mp3": "a.mp3",
    "png.jpg": "a.png",
    "jpeg.png": "large.jpg",
    "jpeg": "large.jpg",
    "a.jfif": "large.jpg",
    "gif.png": "a.gif",
    "UPPER.JPG": "gain-map.jpg",
    "a.mpo": "gain-map.jpg",
    "animated": "animated.png",
    "m4v.dat": "raw.m4v",
    "srt.txt": "a.srt",
    "tagged-flac.mp3": "tagged.flac",
    "mjpeg.jpg": "a.mjpeg",
    "my photo [1].jpg": "gain-map.jpg",
}


def make_files(ffmpeg: Path, folder: Path) -> list[str]:
    """Fills an empty folder, and returns the names of the files."""
    outputs: list[str] = []
    for name, options in ENCODED.items():
        words = options.split()
        if all(word in features_of(ffmpeg) for word in words if word.startswith("lib")):
            outputs += [*words, name]
    done = run(ffmpeg, ["-v", "error", *SOURCES, *outputs], folder)
    assert done.returncode == 0, done.stderr.decode()

    def read(name: str) -> bytes:
        return (folder / name).read_bytes()

    large, small = read("large.jpg"), read("small.jpg")
    files = {
        "a.png": png(frames=1),
        "animated.png": png(frames=FRAMES),
        "animated-with-profile.png": png(frames=FRAMES, text_bytes=20_000),
        "gain-map.jpg": with_segment(large, 0xE2, b"MPF\0" + bytes(80)) + small,
        "thumbnail.jpg": with_segment(large, 0xE1, exif(orientation=1) + small),
        "rotated.jpg": with_segment(large, 0xE1, exif(orientation=6)),
        "motion.jpg": large + read("a.mp4"),
        "padded.mp3": bytes(700) + read("a.mp3"),
        "cut.ts": read("a.ts")[100:],
        "nginx.flv": read("a.flv")[:49] + b"NGINX RTMP" + read("a.flv")[59:],
        **{name: text.encode() for name, text in SUBTITLES.items()},
        "bom.srt": SRT.replace("\n", "\r\n").encode("utf-8-sig"),
        "utf16.srt": SRT.encode("utf-16"),
        "utf16be.srt": ("\ufeff" + SRT).encode("utf-16-be"),
    }
    for kind in ("mp3", "flac", "aac", "wav"):
        files[f"tagged.{kind}"] = id3(small, padding=0) + read(f"a.{kind}")
        files[f"cover.{kind}"] = id3(large, padding=200_000) + read(f"a.{kind}")
    files["huge-cover.flac"] = id3(large, padding=1_200_000) + read("a.flac")
    for name, content in files.items():
        (folder / name).write_bytes(content)
    for name, source in RENAMED.items():
        shutil.copyfile(folder / source, folder / name)
    return sorted(path.name for path in folder.iterdir())


def png(*, frames: int, text_bytes: int = 0, size: tuple[int, int] = (8, 8)) -> bytes:
    """Returns a PNG, which is animated if it has several frames. The smallest build of ffmpeg cannot write one."""

    def chunk(kind: bytes, data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    chunks = [chunk(b"IHDR", struct.pack(">IIBBBBB", *size, 8, 2, 0, 0, 0))]
    if text_bytes:
        chunks.append(chunk(b"tEXt", b"Comment\0" + b"x" * text_bytes))
    if frames > 1:
        chunks.append(chunk(b"acTL", struct.pack(">II", frames, 0)))
    for frame in range(frames):
        pixels = zlib.compress((b"\0" + random.Random(frame).randbytes(3 * size[0])) * size[1])
        if frames > 1:
            chunks.append(chunk(b"fcTL", struct.pack(">5I2H2B", max(0, 2 * frame - 1), *size, 0, 0, 1, 10, 0, 0)))
        chunks.append(chunk(b"fdAT", struct.pack(">I", 2 * frame) + pixels) if frame else chunk(b"IDAT", pixels))
    return b"\x89PNG\r\n\x1a\n" + b"".join(chunks) + chunk(b"IEND", b"")


def with_segment(jpeg: bytes, marker: int, data: bytes) -> bytes:
    """Inserts a metadata segment at the start of a JPEG."""
    return jpeg[:2] + struct.pack(">BBH", 0xFF, marker, len(data) + 2) + data + jpeg[2:]


def exif(*, orientation: int) -> bytes:
    """Returns Exif data with one tag. Orientation 6 is a photo from a phone that was held upright."""
    return b"Exif\0\0MM\0*" + struct.pack(">IHHHIHHI", 8, 1, 0x0112, 3, 1, orientation, 0, 0)


def id3(cover: bytes, *, padding: int) -> bytes:
    """Returns an ID3v2.3 tag with a JPEG as its cover."""
    picture = b"\0image/jpeg\0\3\0" + cover
    body = b"APIC" + struct.pack(">IH", len(picture), 0) + picture + bytes(padding)
    return b"ID3\3\0\0" + bytes(len(body) >> shift & 127 for shift in (21, 14, 7, 0)) + body
