"""Validating the lists of the concat demuxer."""

from pathlib import Path

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Entry, Listing, compile_argv, concat
from rota.runners.argv.concat import DEPTH_MAX, check_list, is_list
from rota.runners.argv.files import FileAccess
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


HEADER = "ffconcat version 1.0\n"


def reads_of(path, contents, files=("a.mp4",)):
    access = FileAccess(Listing(files, contents))
    check_list("-i", path, access)
    return access.reads


@pytest.mark.parametrize("entry", [None, Entry(kind="file"), Entry(kind="file", head=b"file a.mp4")])
def test_a_file_is_a_list_only_if_it_is_known_to_start_with_the_header(entry):
    assert not is_list("l.txt", entry)


def test_entries_are_relative_to_their_list():
    text = "\ufefffile a.mp4\nstream\nexact_stream_id 1\nfile 'e/b c.mp4'"
    assert reads_of("d/l.txt", {"d/l.txt": text}, ["d/a.mp4", "d/e/b c.mp4"]) == ["d/a.mp4", "d/e/b c.mp4"]


def test_lists_may_be_nested_up_to_the_limit():
    lists = {f"{n}.txt": f"{HEADER}file {n + 1}.txt" for n in range(DEPTH_MAX)}
    lists[f"{DEPTH_MAX}.txt"] = f"{HEADER}file a.mp4"
    assert reads_of("1.txt", lists) == ["2.txt", "3.txt", "4.txt", "a.mp4"]
    with pytest.raises(ArgvNotAllowed, match="nested more than 4 deep"):
        reads_of("0.txt", lists)


def test_only_files_count_towards_the_limit_of_entries(monkeypatch):
    monkeypatch.setattr(concat, "ENTRIES_MAX", 2)
    entry = "file a.mp4\nduration 1\n"
    assert len(reads_of("l.txt", {"l.txt": entry * 2})) == 2
    with pytest.raises(ArgvNotAllowed, match=r"line 5 of 'l\.txt': the list has more than 2 entries"):
        reads_of("l.txt", {"l.txt": entry * 3})
