"""The syntax of option values that are not file names."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv.values import VALUE_CHARACTERS_MAX, check_value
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


@pytest.mark.parametrize(
    ("kind", "valid", "invalid"),
    [
        ("number", ["-1", ".5", "1e-3", "128k", "2MiB", "-6dB", "30000/1001", "16:9", "auto"], ["", "1/2/3", "a/b"]),
        ("time", ["5", "-1.5", "01:02:03.5", "200ms"], ["", ".", "s", "1:2:3:4", "5h"]),
        ("word", ["+a-b.c"], ["", "a b", "a/b"]),
        ("level", ["repeat+error", "-8"], ["", "ERROR"]),
        ("plain", ["", "a b/c"], ["a\n", "\x7f"]),
        ("text", ["", "a\nb"], ["\0"]),
        ("apad", ["pad_len=1:whole_dur=2"], ["a,b", "a;b"]),
        ("hls_secret", ["a" * 16], ["a" * 15, "é" * 16]),
        ("hwaccel", ["none", "auto"], ["cuda"]),
        ("stream_groups", ["v:0,name:1.5 a:0"], ["name:.", "name:a/b"]),
        ("prefix", ["", "v/", "/v/", "https://cdn.invalid:8443/v/"], ["~/", "v/../"]),
        ("charset", ["UTF-8", "a" * 41], ["a" * 42, ".x", "a/b"]),
        ("hls_flags", ["+single_file-temp_file"], ["", "1", "a+b2", "a,b"]),
        ("muxer_options", ["movflags=+faststart:brand=isom"], ["movflags", "movflags=a/b", "stream_loop=1", "vf=null"]),
    ],
)
def test_a_value_passes_unchanged_only_if_it_has_the_syntax_of_its_type(kind, valid, invalid):
    assert [check_value(kind, value, argument="-x") for value in valid] == valid
    for value in invalid:
        with pytest.raises(ArgvNotAllowed, match=r"^-x: "):
            check_value(kind, value, argument="-x")


def test_a_value_may_reach_the_length_limit_but_not_exceed_it():
    check_value("text", "a" * VALUE_CHARACTERS_MAX, argument="-x")
    with pytest.raises(ArgvNotAllowed, match="longer than"):
        check_value("text", "a" * (VALUE_CHARACTERS_MAX + 1), argument="-x")


def test_only_the_first_option_of_a_bitstream_filter_may_be_positional():
    assert check_value("bsf", "setts=PTS:dts=DTS", argument="-bsf") == "setts=PTS:dts=DTS"
    with pytest.raises(ArgvNotAllowed, match="the option 'DTS' of setts"):
        check_value("bsf", "setts=PTS:DTS", argument="-bsf")
