"""Replacing a local HLS playlist with its segments."""

import pytest

from rota.errors import ArgvNotAllowed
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
