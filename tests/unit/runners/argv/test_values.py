"""The syntax of option values that are not file names."""

import pytest

from tests.unit.runners.argv.commands import compiled, refused


@pytest.mark.parametrize(
    ("given", "written"),
    [
        ("h264_mp4toannexb", "h264_mp4toannexb"),
        ("setts=ts='if(eq(N,0),0,PTS)',null", r"setts=ts=if(eq(N\,0)\,0\,PTS),null"),
        (r"noise=drop=not(mod(n\,5))", r"noise=drop=not(mod(n\,5))"),
        ("setts=PTS+1", "setts=PTS+1"),
        ("h264_metadata=level=4.1:aud=insert", "h264_metadata=level=4.1:aud=insert"),
        (r"setts=pts=a\\:b", r"setts=pts=a\\:b"),
        ("evil", None),
        ("null,evil=x", None),
        ("h264_metadata=level=1:/aud=x", None),
        ("", None),
        (",", None),
        ("setts=ts=\x01", None),
    ],
)
def test_bitstream_filters_are_parsed_as_ffmpeg_parses_them(given: str, written: str | None) -> None:
    if written is None:
        refused("-c", "copy", "-bsf:v", given, "o.mp4")
    else:
        out = compiled("-c", "copy", "-bsf:v", given, "o.mp4")
        assert out[out.index("-bsf:v") + 1] == written


@pytest.mark.parametrize("value", ["0", "-0:s", "v", ":a", "0:a:m:language:eng?", "#0x100", "i:0x100", "[v]", "-1"])
def test_a_map_may_omit_the_input_index(value: str) -> None:
    assert compiled("-map", value, "o.mkv")[-7:-5] == ["-map", value]
    assert "not a valid map" in refused("-map", "[" + value + "]]", "o.mkv")
