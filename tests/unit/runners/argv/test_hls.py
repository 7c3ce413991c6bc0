"""Replacing a local HLS playlist with its segments."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing
from rota.runners.argv.files import FileAccess
from rota.runners.argv.hls import SEGMENTS_MAX, joined_segments
from tests.unit.runners.argv.commands import compiled_input, pinned

SEGMENTS = ["h/0.ts", "h/1.ts"]


def test_a_local_playlist_is_replaced_by_its_segments() -> None:
    text = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2.0,\n0.ts\n#EXTINF:2,title\n1.ts\n#EXT-X-ENDLIST\n"
    argv = compiled_input("-i", "h/i.m3u8", files=SEGMENTS, contents={"h/i.m3u8": text})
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
        compiled_input("-i", "h/i.m3u8", files=[*SEGMENTS, "h/sub.mp4"], contents={"h/i.m3u8": text})


def test_a_master_playlist_with_one_variant_is_replaced_by_it() -> None:
    def compile_master(master: str, *, variant: str = "#EXTM3U\n#EXTINF:2,\n0.ts\n") -> list[str]:
        texts = {"i.m3u8": "#EXTM3U\n" + master, "h/v.m3u8": variant}
        return compiled_input("-i", "i.m3u8", files=SEGMENTS, contents=texts)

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


MAP = '#EXT-X-MAP:URI="init.mp4"'


def joined(*lines):
    files = [f"h/{name}" for name in ("0.ts", "init.mp4", "0.m4s", "0.mkv", "-0.ts")]
    session = Listing(files, {"h/i.m3u8": "\n".join(["\ufeff#EXTM3U", *lines])})
    return joined_segments("-i", "h/i.m3u8", FileAccess(session))


def test_the_initialization_segment_comes_first():
    assert joined(MAP, "#EXTINF:2,", "0.m4s") == (["h/init.mp4", "h/0.m4s"], "mov")


@pytest.mark.parametrize("line", ["", "  ", "# a comment", "#EXT-X-KEY:METHOD=NONE", "#EXT-X-MEDIA-SEQUENCE:7"])
def test_a_line_that_does_not_change_what_is_read_is_ignored(line):
    assert joined(line, "-0.ts") == (["h/-0.ts"], "mpegts")


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ([], "names no file"),
        (["0.m4s", MAP], "line 3 of 'h/i.m3u8': EXT-X-MAP is allowed only before the first segment"),
        ([MAP + ',BYTERANGE="1@0"', "0.m4s"], "the tag .* is not allowed"),
        (["0.mkv"], "one that can be concatenated"),
    ],
)
def test_a_playlist_whose_segments_cannot_simply_be_joined_is_rejected(lines, reason):
    with pytest.raises(ArgvNotAllowed, match=reason):
        joined(*lines)


def test_a_playlist_may_have_as_many_segments_as_the_limit():
    assert len(joined(*["0.ts"] * SEGMENTS_MAX)[0]) == SEGMENTS_MAX
    with pytest.raises(ArgvNotAllowed, match="more than 500 segments"):
        joined(*["0.ts"] * (SEGMENTS_MAX + 1))
