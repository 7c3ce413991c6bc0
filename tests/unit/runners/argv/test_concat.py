"""Validating the lists of the concat demuxer."""

from pathlib import Path

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from rota.runners.media.io.session_folder import SessionFolder
from tests.unit.runners.argv.commands import compiled_input, pinned


@pytest.mark.parametrize("tag_bytes", [0, 100_000])
def test_a_list_behind_an_id3_tag_is_refused_as_an_entry(tag_bytes: int, tmp_path: Path) -> None:
    tag = b"ID3\4\0\0" + bytes(tag_bytes >> shift & 127 for shift in (21, 14, 7, 0)) + bytes(tag_bytes)
    (tmp_path / "a.mp3").write_bytes(tag + b"ffconcat version 1.0\nfile other.mp3\n")
    (tmp_path / "l.txt").write_text("file a.mp3\n")
    with pytest.raises(ArgvNotAllowed, match="is a concat list"):
        compile_argv("ffprobe", ["-f", "concat", "l.txt"], SessionFolder(tmp_path))


def test_a_list_with_the_ffconcat_header_needs_no_format_and_may_be_nested() -> None:
    head = "ffconcat version 1.0\n"
    texts = {"a.ffconcat": head + "file l/b.txt\nfile a.mp4\n", "l/b.txt": head + "file c.mp4\n"}
    argv = compiled_input("-i", "a.ffconcat", files=["a.mp4", "l/c.mp4"], contents=texts)
    assert pinned(argv) == "concat"
    assert compiled_input("-f", "concat", "-i", "a.ffconcat", files=["a.mp4", "l/c.mp4"], contents=texts) == argv
    for changed in ({"l/b.txt": head + "file ../c.mp4\n"}, {"l/b.txt": head + "file b.txt\n"}, {"l/b.txt": head}):
        with pytest.raises(ArgvNotAllowed):
            compiled_input("-i", "a.ffconcat", files=["a.mp4", "l/c.mp4"], contents=texts | changed)
    # A list with a media extension, a space before the header, and a script recognised only by its extension.
    for name, text in (
        ("a.mp4", head + "file b.mp4\n"),
        ("a.txt", " " + head + "file b.mp4\n"),
        ("a.avs", "Version()"),
    ):
        with pytest.raises(ArgvNotAllowed):
            compiled_input("-i", name, files=["b.mp4"], contents={name: text})


@pytest.mark.parametrize("path", ["d?x/l.txt", "d#x/l.txt", "d%d/l.txt"])
def test_a_list_is_rejected_if_its_folder_has_url_or_pattern_characters(path: str) -> None:
    sibling = path.replace("l.txt", "a.png")
    with pytest.raises(ArgvNotAllowed, match=r"contain"):
        compiled_input("-f", "concat", "-i", path, files=[sibling], contents={path: "file a.png\n"})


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
