"""Detecting the format of a file, and choosing the demuxers that may read it."""

from pathlib import Path

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Entry, Listing, compile_argv
from rota.runners.argv.sniff import demuxer_of, detect_format
from rota.runners.media.io.session_folder import SessionFolder
from tests.unit.runners.argv.commands import compiled_input


@pytest.mark.parametrize(
    ("head", "demuxer"),
    [
        (b"\0\0\0\x20ftypisom", "mov"),
        (b"\x1a\x45\xdf\xa3....", "matroska"),
        (b"RIFF\0\0\0\0WAVEfmt ", "wav"),
        (b"RIFF\0\0\0\0WEBPVP8 ", "webp_pipe"),
        (b"RIFF\0\0\0\0AVI LIST", "avi"),
        (b"OggS", "ogg"),
        (b"fLaC", "flac"),
        (b"FORM\0\0\0\0AIFFCOMM", "aiff"),
        (b"\x89PNG\r\n\x1a\n", "png_pipe"),
        (b"\xff\xd8\xff\xe0", "jpeg_pipe"),
        (b"ID3\x04\0\0\0\0\0\0\xff\xfb\x90", "mp3"),
        (b"ID3\x04\0\0\0\0\0\0fLaC", "flac"),
        (b"ID3\x04\0\0\0\1\0\0", None),
        (b"ID3\x04\0\0\0\0\0\0#EXTM3U", "!an HLS playlist"),
        (b"\xff\xf1\x50\x80", "aac"),
        (b"\xff\xfb\x90\x64", "mp3"),
        ((b"\x47" + b"\0" * 187) * 4, "mpegts"),
        ((b"\0\0\0\0\x47" + b"\0" * 187) * 4, "mpegts"),
        (b"\0\0\0\x01\x67d", "h264"),
        (b"\0\0\0\x01\x40\x01", "hevc"),
        (b"\x0b\x77\0\0\0\x40", "ac3"),
        (b"\x0b\x77\0\0\0\x87", "eac3"),
        (b"WEBVTT\n", "webvtt"),
        (b"1\r\n00:00:00,500 --> 00:00:02,000\r\n", "srt"),
        (b"\xef\xbb\xbf[Script Info]", "ass"),
        (b";FFMETADATA1", "ffmetadata"),
        (b"#EXTM3U", "!an HLS playlist"),
        (b"\xef\xbb\xbf\n#extm3u", "!an HLS playlist"),
        (b"#\0E\0X\0T\0M\0003\0U\0", "!an HLS playlist"),
        (b"ffconcat version 1.0", "!a concat list"),
        (b"  <?xml version='1.0'?>", "!an XML or HTML document"),
        (b"<?xml version='1.0'?>\n<MPD", "!a DASH manifest"),
        (b"<svg ", "!an SVG image"),
        (b"v=0\r\no=", "!an SDP description"),
        (b"[Reference]\r\n", "!a stream reference"),
        (b"# VobSub index file", "!a VobSub index"),
        (b"", None),
        (b"file 'a.mp4'", None),
    ],
)
def test_formats_are_detected_from_the_first_bytes(head: bytes, demuxer: str | None) -> None:
    assert detect_format(head) == demuxer


def test_content_takes_precedence_over_the_extension() -> None:
    entry = Entry(kind="file", head=b"\x1a\x45\xdf\xa3")
    assert demuxer_of("-i", "clip.mp4", entry) == "matroska"
    assert demuxer_of("-i", "clip.mp4", None) == "mov"
    with pytest.raises(ArgvNotAllowed, match="playlist"):
        demuxer_of("-i", "clip.mp4", Entry(kind="file", head=b"#EXTM3U"))


@pytest.mark.parametrize(
    "text",
    ["#EXTM3U\n../x.ts\n", "1\n00:00:00,500 --> 00:00:02,000\n<MPD dash:profile:isoff-live:2011\n", "plain text"],
)
def test_the_subtitles_filter_accepts_only_subtitles(text: str) -> None:
    with pytest.raises(ArgvNotAllowed):
        compiled_input("-i", "in.mp4", "-vf", "subtitles=s.txt", files=["in.mp4"], contents={"s.txt": text})


@pytest.mark.parametrize(
    "head", [b"\x1a\x45\xdf\xa3<MPD dash:profile:isoff-live:2011", b"aaaaftypqt  <MPD ", b"aaaaftyp"]
)
def test_the_subtitles_filter_rejects_a_video_that_starts_with_text(head: bytes) -> None:
    """The filter's demuxer cannot be pinned, and manifest demuxers search for markers up to the first NUL."""

    class VideoSession(Listing):
        def entry(self, path: str) -> Entry | None:
            return Entry(kind="file", head=head) if path == "f.mkv" else super().entry(path)

    argv = ["-i", "in.mp4", "-vf", "subtitles=f.mkv", "-f", "null", "-"]
    with pytest.raises(ArgvNotAllowed, match="starts with text"):
        compile_argv("ffmpeg", argv, VideoSession(["in.mp4", "f.mkv"]))


@pytest.mark.parametrize(
    ("raw", "right"),
    [
        ("1\n00:00:00,500 --> 00:00:02,000\nGrüße\n".encode("cp1252"), True),
        ("\ufeff1\n00:00:00,500 --> 00:00:02,000\nGrüße\n".encode("utf-16-le"), True),
        (b"1\n00:00:00,500 --> 00:00:02,000\n" + b"line\n" * 300_000, True),
        (b"1\n00:00:00,500 --> 00:00:02,000\n" + b"line\n" * 20_000 + b"<MPD x\n\xfc", False),
        ("\ufeff1\n00:00:00,500 --> 00:00:02,000\nffconcat\n".encode("utf-16-le"), False),
        (b"1\n00:00:00,500 --> 00:00:02,000\na\0b\n", False),
    ],
)
def test_subtitles_may_have_any_encoding_and_length(raw: bytes, right: bool, tmp_path: Path) -> None:
    """The forbidden markers are ASCII in every encoding, and ffmpeg's probes read only a limited prefix."""
    (tmp_path / "s.srt").write_bytes(raw)
    argv = ["-f", "lavfi", "-i", "color", "-vf", "subtitles=s.srt:charenc=CP1252", "o.mp4"]
    if right:
        assert compile_argv("ffmpeg", argv, SessionFolder(tmp_path)).reads == ("s.srt",)
    else:
        with pytest.raises(ArgvNotAllowed):
            compile_argv("ffmpeg", argv, SessionFolder(tmp_path))


@pytest.mark.slow
def test_repeated_long_subtitles_exceed_the_text_limit(tmp_path: Path) -> None:
    (tmp_path / "s.srt").write_bytes(b"1\n00:00:00,500 --> 00:00:02,000\n" + b"line\n" * 300_000)
    argv = ["-f", "lavfi", "-i", "color", "-vf", ",".join(["subtitles=s.srt"] * 100), "o.mp4"]
    with pytest.raises(ArgvNotAllowed, match="characters in total"):
        compile_argv("ffmpeg", argv, SessionFolder(tmp_path))
