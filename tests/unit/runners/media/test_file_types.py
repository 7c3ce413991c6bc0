"""The formats that file extensions promise."""

import pytest

from rota.runners.media.file_types import FILE_TYPES, formats_differ, kind_of


@pytest.mark.parametrize(
    ("name", "kind"),
    [("d/a.MP4", "video"), ("a.m4a", "audio"), ("a.gif", "image"), ("a.mp4.txt", None), ("d.mp4/a", None)],
)
def test_the_last_extension_decides_the_kind(name, kind):
    assert kind_of(name) == kind


@pytest.mark.parametrize(
    ("first", "second", "differ"),
    [
        ("a.mp4", "a.webm", True),
        ("a.mkv", "a.webm", True),
        ("a.mov", "a.M4A", False),
        ("a.jpg", "a.jpeg", False),
        ("a.mp4", "a.bin", False),
    ],
)
def test_names_differ_only_if_both_promise_a_format(first, second, differ):
    assert formats_differ(first, second) is differ


@pytest.mark.parametrize(
    ("start", "promised", "other"),
    [
        (b"\0\0\0\nftypisom", ".mp4", ".avif"),
        (b"\0\0\0\nftypavif", ".avif", ".mp4"),
        (b"\x1a\x45\xdf\xa3....matroska", ".mkv", ".webm"),
        (b"\x1a\x45\xdf\xa3....webm", ".webm", ".mp4"),
        (b"\xff\xf1", ".aac", ".mp3"),
        (b"\xff\xfb", ".mp3", ".aac"),
        (b"RIFF....WAVE", ".wav", ".avi"),
    ],
)
def test_signatures_separate_similar_formats(start, promised, other):
    assert FILE_TYPES[promised].matches(start)
    assert not FILE_TYPES[other].matches(start)
    assert not FILE_TYPES[promised].matches(b"x" + start)
