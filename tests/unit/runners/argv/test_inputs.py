"""How the format of an input is determined: by its content first, then by its name."""

from pathlib import Path

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Entry, Listing, compile_argv
from rota.runners.argv.sniff import demuxer_of, detect_format
from rota.runners.media.io.session_folder import SessionFolder


def compiled(*argv: str, files: list[str], contents: dict[str, str] | None = None) -> list[str]:
    return list(compile_argv("ffmpeg", [*argv, "-f", "null", "-"], Listing(files, contents or {})).argv)


def pinned(argv: list[str]) -> str:
    return argv[argv.index("-f") + 1]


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


def allowed_for(name: str) -> set[str]:
    argv = compiled("-i", name, files=[name])
    return set(argv[argv.index("-format_whitelist") + 1].split(","))


@pytest.mark.parametrize("name", ["thing", "a.mp4", "a.jpg"])
def test_a_format_is_detected_only_among_safe_demuxers(name: str) -> None:
    assert {"mov", "image2"} < allowed_for(name)
    assert not {"hls", "dash", "concat", "sdp", "lavfi", "tty", "imf", "vobsub", "svg_pipe", "mlv"} & allowed_for(name)


@pytest.mark.parametrize("name", ["a.y", "a.Y", "a.svgz", "a%d.raw", "a%*.img", "d%d/a.pix", "folder/" * 143 + "a.jpg"])
def test_image2_is_not_allowed_for_a_name_that_it_would_turn_into_other_names(name: str) -> None:
    assert "image2" not in allowed_for(name)


@pytest.mark.parametrize("name", ["a%d.jpg", "d%d/a.JPG", "a%*.tga", "why?.jpg"])
def test_an_image_whose_name_looks_like_a_pattern_is_one_file(name: str) -> None:
    argv = compiled("-i", name, files=[name])
    assert (pinned(argv), argv[argv.index("-pattern_type") + 1]) == ("image2", "none")


@pytest.mark.parametrize("tag_bytes", [0, 100_000])
def test_a_list_behind_an_id3_tag_is_refused_as_an_entry(tag_bytes: int, tmp_path: Path) -> None:
    tag = b"ID3\4\0\0" + bytes(tag_bytes >> shift & 127 for shift in (21, 14, 7, 0)) + bytes(tag_bytes)
    (tmp_path / "a.mp3").write_bytes(tag + b"ffconcat version 1.0\nfile other.mp3\n")
    (tmp_path / "l.txt").write_text("file a.mp3\n")
    with pytest.raises(ArgvNotAllowed, match="is a concat list"):
        compile_argv("ffprobe", ["-f", "concat", "l.txt"], SessionFolder(tmp_path))


def test_a_graph_has_room_for_hundreds_of_movie_sources(tmp_path: Path) -> None:
    (tmp_path / "a.png").write_bytes(b"\x89PNG\r\n\x1a\n")
    argv = ["-filter_complex", ";".join(["movie=a.png"] * 500), "o.mp4"]
    assert compile_argv("ffmpeg", argv, SessionFolder(tmp_path)).argv[2].count("apng") == 500


@pytest.mark.parametrize(("name", "demuxer"), [("a.ts", "mpegts"), ("a.webp", "webp_pipe"), ("a.avi", "avi")])
def test_hundreds_of_movie_sources_may_have_any_format(name: str, demuxer: str) -> None:
    argv = compiled("-filter_complex", ";".join([f"movie={name}"] * 500), files=[name])
    assert argv[2].count(demuxer) >= 500


def test_files_that_image2_would_expand_are_refused_in_lists_and_as_subtitles() -> None:
    with pytest.raises(ArgvNotAllowed, match="could open other files"):
        compiled("-f", "concat", "-i", "l.txt", files=["a.Y"], contents={"l.txt": "file a.Y\n"})
    with pytest.raises(ArgvNotAllowed, match="sequence of images"):
        compiled("-i", "a.mp4", "-vf", "subtitles=s%d.png", files=["a.mp4"], contents={"s%d.png": "WEBVTT\n"})


@pytest.mark.parametrize(
    "wanted", ["hls", "dash", "tty", "sdp", "rtsp", "x11grab", "v4l2", "vobsub", "svg_pipe", "libgme"]
)
def test_device_and_script_demuxers_are_rejected(wanted: str) -> None:
    with pytest.raises(ArgvNotAllowed, match="format is not allowed"):
        compiled("-f", wanted, "-i", "in.mp4", files=["in.mp4"])


def test_numbered_images_are_a_sequence_unless_a_file_has_that_exact_name() -> None:
    argv = compiled("-i", "f_%02d.png", files=["f_01.png", "f_02.png"])
    assert argv[argv.index("-pattern_type") + 1] == "sequence"
    assert pinned(compiled("-i", "f_%02d.png", files=["f_%02d.png"])) == "png_pipe"
    assert "image2" not in allowed_for("f_%02d.mp4")


@pytest.mark.parametrize(
    "name", ["../*.png", "/etc/*.png", "{a,/etc/x}.png", "*/f.png", "a\\*.png", "*.txt", "%d/*.png"]
)
def test_a_pattern_stays_in_its_folder(name: str) -> None:
    with pytest.raises(ArgvNotAllowed):
        compiled("-pattern_type", "glob", "-i", name, files=["f.png"])


def test_a_playlist_among_images_is_refused() -> None:
    with pytest.raises(ArgvNotAllowed, match="playlist"):
        compiled("-pattern_type", "glob", "-i", "*.png", files=["a.png"], contents={"b.png": "#EXTM3U\n"})


SEGMENTS = ["h/0.ts", "h/1.ts"]


def test_a_local_playlist_is_replaced_by_its_segments() -> None:
    text = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2.0,\n0.ts\n#EXTINF:2,title\n1.ts\n#EXT-X-ENDLIST\n"
    argv = compiled("-i", "h/i.m3u8", files=SEGMENTS, contents={"h/i.m3u8": text})
    assert argv[argv.index("-i") + 1] == "concat:./h/0.ts|./h/1.ts"
    assert pinned(argv) == "mpegts"


@pytest.mark.parametrize(
    "line",
    [
        "/srv/x.ts",
        "../x.ts",
        "http://h/x.ts",
        "missing.ts",
        "0.ts|1.ts",
        '#EXT-X-KEY:METHOD=AES-128,URI="k"',
        "#EXT-X-BYTERANGE:1@0",
        "#EXT-X-STREAM-INF:BANDWIDTH=1",
        '#EXT-X-MEDIA:URI="x"',
        '#EXT-X-SESSION-DATA:URI="x"',
        "#EXT-X-PREFETCH:http://h/x.ts",
        "#EXT-X-DEFINE:NAME=a,VALUE=b",
        "#EXTINF:x",
        '#EXT-X-MAP:URI="/etc/x"',
        "i.m3u8",
        "sub.mp4",
    ],
)
def test_a_playlist_with_unsafe_lines_is_rejected(line: str) -> None:
    text = f"#EXTM3U\n#EXTINF:2,\n0.ts\n{line}\n"
    with pytest.raises(ArgvNotAllowed):
        compiled("-i", "h/i.m3u8", files=[*SEGMENTS, "h/sub.mp4"], contents={"h/i.m3u8": text})


def test_a_master_playlist_with_one_variant_is_replaced_by_it() -> None:
    def compile_master(master: str, *, variant: str = "#EXTM3U\n#EXTINF:2,\n0.ts\n") -> list[str]:
        texts = {"i.m3u8": "#EXTM3U\n" + master, "h/v.m3u8": variant}
        return compiled("-i", "i.m3u8", files=SEGMENTS, contents=texts)

    one = "#EXT-X-STREAM-INF:BANDWIDTH=1\nh/v.m3u8\n"
    assert "concat:./h/0.ts" in compile_master("#EXT-X-VERSION:3\n#EXT-X-INDEPENDENT-SEGMENTS\n" + one)
    tags = "#EXTM3U\n#EXT-X-DISCONTINUITY\n#EXT-X-CUE-OUT:30\n#EXTINF:2,\n0.ts\n"
    assert "concat:./h/0.ts" in compile_master(one, variant=tags)
    for master in (
        one + one,
        one + "h/0.ts\n",
        "#EXT-X-STREAM-INF:BANDWIDTH=1\n",
        one.replace("h/v", "../h/v"),
        one.replace("h/v", "i"),
        '#EXT-X-MEDIA:TYPE=AUDIO,URI="h/v.m3u8"\n' + one,
    ):
        with pytest.raises(ArgvNotAllowed):
            compile_master(master)
    for variant in ("not a list", "#EXTM3U\n#EXTINF:2,\n/etc/passwd\n", "#EXTM3U\n" + one.replace("h/", "")):
        with pytest.raises(ArgvNotAllowed):
            compile_master(one, variant=variant)


def test_a_list_with_the_ffconcat_header_needs_no_format_and_may_be_nested() -> None:
    head = "ffconcat version 1.0\n"
    texts = {"a.ffconcat": head + "file l/b.txt\nfile a.mp4\n", "l/b.txt": head + "file c.mp4\n"}
    argv = compiled("-i", "a.ffconcat", files=["a.mp4", "l/c.mp4"], contents=texts)
    assert pinned(argv) == "concat"
    assert compiled("-f", "concat", "-i", "a.ffconcat", files=["a.mp4", "l/c.mp4"], contents=texts) == argv
    for changed in ({"l/b.txt": head + "file ../c.mp4\n"}, {"l/b.txt": head + "file b.txt\n"}, {"l/b.txt": head}):
        with pytest.raises(ArgvNotAllowed):
            compiled("-i", "a.ffconcat", files=["a.mp4", "l/c.mp4"], contents=texts | changed)
    # A list with a media extension, a space before the header, and a script recognised only by its extension.
    for name, text in (
        ("a.mp4", head + "file b.mp4\n"),
        ("a.txt", " " + head + "file b.mp4\n"),
        ("a.avs", "Version()"),
    ):
        with pytest.raises(ArgvNotAllowed):
            compiled("-i", name, files=["b.mp4"], contents={name: text})


@pytest.mark.parametrize("path", ["d?x/l.txt", "d#x/l.txt", "d%d/l.txt"])
def test_a_list_is_rejected_if_its_folder_has_url_or_pattern_characters(path: str) -> None:
    sibling = path.replace("l.txt", "a.png")
    with pytest.raises(ArgvNotAllowed, match=r"contain"):
        compiled("-f", "concat", "-i", path, files=[sibling], contents={path: "file a.png\n"})


@pytest.mark.parametrize(
    ("line", "right"),
    [
        ("file a.mp4", True),
        ("file 'a.mp4'\nduration 2\ninpoint 1.5\noutpoint 00:00:02", True),
        ("# c\n\n\tfile\ta.mp4", True),
        ("file a\\.mp4", True),
        ("file './a.mp4'", True),
        ("file a.mp4\r", True),
        ("file a.mp4 b.mp4", False),
        ("file missing.mp4", False),
        ("file a.mp4\noption safe 0", False),
        ("file a.mp4\nstream_meta a b", False),
        ("file a.mp4\nduration x", False),
        ("ffconcat version 2.0\nfile a.mp4", False),
        ("# only a comment", False),
        ("file away", False),
        ("FILE a.mp4", False),
        ("file in%d.png", False),
        ("file #a.mp4", False),
        ("file -a.mp4", False),
        ("file 'a.mp4", True),
        ("file a.mp4\x00", False),
    ],
)
def test_a_list_is_parsed_as_ffmpeg_parses_it(line: str, right: bool) -> None:
    session = Listing(["a.mp4", "in%d.png"], {"l.txt": line}, {"away": "/etc/passwd"})
    argv = ["-f", "concat", "-i", "l.txt", "-f", "null", "-"]
    if right:
        assert compile_argv("ffmpeg", argv, session).reads == ("l.txt", "a.mp4")
    else:
        with pytest.raises(ArgvNotAllowed):
            compile_argv("ffmpeg", argv, session)


@pytest.mark.parametrize(
    "text",
    ["#EXTM3U\n../x.ts\n", "1\n00:00:00,500 --> 00:00:02,000\n<MPD dash:profile:isoff-live:2011\n", "plain text"],
)
def test_the_subtitles_filter_accepts_only_subtitles(text: str) -> None:
    with pytest.raises(ArgvNotAllowed):
        compiled("-i", "in.mp4", "-vf", "subtitles=s.txt", files=["in.mp4"], contents={"s.txt": text})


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


@pytest.mark.parametrize("option", [["-y", "-n", "-sub_charenc", "../../x"], ["-vf", "subtitles=s.srt:charenc=../x"]])
def test_a_character_set_may_not_be_a_path(option: list[str]) -> None:
    text = {"s.srt": "1\n00:00:00,500 --> 00:00:02,000\nHello\n"}
    with pytest.raises(ArgvNotAllowed, match="charset"):
        compile_argv("ffmpeg", [*option[2:], "-i", "s.srt", *option[:2], "o.mp4"], Listing([], text))


def test_a_numbered_name_must_have_exactly_one_number() -> None:
    with pytest.raises(ArgvNotAllowed, match="one number"):
        compiled("-i", "%d_%d.png", files=["1_1.png"])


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
