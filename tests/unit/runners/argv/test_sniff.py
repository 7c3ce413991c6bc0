"""Detecting the format of a file, and choosing the demuxers that may read it."""

from pathlib import Path

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Entry, Listing, compile_argv
from rota.runners.argv.sniff import (
    demuxer_of,
    demuxer_options,
    detect_format,
    id3_bytes,
    is_unsafe_for_image2,
    shortened_whitelist,
)
from rota.runners.argv.tables.formats import PROBED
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


PNG = b"\x89PNG\r\n\x1a\n"
JPEG = b"\xff\xd8\xff\xe0"
MP3 = b"\xff\xfb\x90\x64"
DETECTED = {"format_whitelist": f"{PROBED},image2"}


def forced(demuxer):
    return {"format_whitelist": demuxer, "f": demuxer}


@pytest.mark.parametrize(
    ("head", "demuxer"),
    [
        (PNG + b"acTL....IDAT", "apng"),
        (PNG + b"IDAT....acTL", "png_pipe"),
        (b"RF64\0\0\0\0WAVE", "wav"),
        (b"RIFF\0\0\0\0CDXA", None),
        (b"FORM\0\0\0\0ILBM", None),
        (b"G" + b"x" * 187, None),
        (b"G" + b"x" * 187 + b"G", "mpegts"),
        ((b"G" + b"x" * 203) * 4, "mpegts"),
        (b"\x0b\x77\0\0\0\x50", "ac3"),
        (b"\x0b\x77\0\0\0\x58", "eac3"),
        (b"\0\0\x01\x01", None),
        (b"\xff", None),
    ],
    ids=range(12),
)
def test_formats_that_start_alike_are_told_apart(head, demuxer):
    assert detect_format(head) == demuxer


@pytest.mark.parametrize(
    ("head", "size_bytes"),
    [
        (b"ID3\4\0\0\0\0\2\1", 10 + 257),
        (b"ID3\4\0\0\1\1\0\0", 10 + 2**21 + 2**14),
        (b"ID3\4\0\x10\0\0\0\1", 10 + 1 + 10),
        (b"ID3\4\0\0\0\0\0\x80", 0),
        (b"ID3\4\0\0\0\0\0", 0),
    ],
)
def test_the_size_of_an_id3_tag_has_seven_bits_in_each_byte(head, size_bytes):
    assert id3_bytes(head) == size_bytes


@pytest.mark.parametrize(
    ("path", "head", "as_image", "options"),
    [
        ("a.mp3", MP3, False, DETECTED),
        ("a.jpg", MP3, False, forced("mp3")),
        ("a.vtt", b" \n", False, forced("webvtt")),
        ("a.mp4", b"", False, DETECTED),
        ("a.srt", b"title\n00:00:01,000 --> 00:00:02,000", False, forced("srt")),
        ("a.srt", b"title", False, DETECTED),
        ("a.png", PNG + b"acTL", False, DETECTED),
        ("a.png", PNG + b"acTL", True, forced("png_pipe")),
        ("a.jpg", JPEG, True, DETECTED),
        ("photo", JPEG, True, forced("jpeg_pipe")),
        ("a?.jpg", JPEG, False, forced("image2") | {"pattern_type": "none"}),
        ("a?.png", JPEG, False, forced("jpeg_pipe")),
        ("a?.mp3", MP3, False, {"format_whitelist": PROBED}),
    ],
)
def test_a_demuxer_is_forced_only_where_ffmpeg_would_choose_wrongly(path, head, as_image, options):
    assert demuxer_options("-i", path, Entry(kind="file", head=head), as_image=as_image) == options


def test_the_name_of_a_script_is_rejected_unless_the_content_is_known_to_be_media():
    assert demuxer_of("-i", "a.m3u8", Entry(kind="file", head=MP3)) == "mp3"
    for entry in (None, Entry(kind="file", head=b"unknown")):
        with pytest.raises(ArgvNotAllowed, match="named like a playlist"):
            demuxer_of("-i", "a.m3u8", entry)


@pytest.mark.parametrize(
    ("whitelist", "guess", "shortened"),
    [
        ("aac,mov,mp3,image2", "mov", "mov,image2"),
        ("aac,mov,mp3", "mp3", "aac,mp3"),
        ("aac,mov", None, "aac,mov"),
        ("aac,mov", "ogg", "aac,mov"),
    ],
)
def test_a_shortened_whitelist_keeps_similar_formats_and_is_never_empty(whitelist, guess, shortened):
    assert shortened_whitelist(whitelist, guess) == shortened


def test_the_length_of_an_images_path_is_counted_in_bytes():
    assert not is_unsafe_for_image2("é" * 498 + ".jpg")
    assert is_unsafe_for_image2("é" * 498 + ".jpeg")
