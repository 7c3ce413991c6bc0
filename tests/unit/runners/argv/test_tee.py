"""Validating and pinning the outputs of the tee muxer."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv.files import FileAccess, Listing
from rota.runners.argv.tee import tee_outputs
from tests.unit.runners.argv.commands import compiled, refused


def test_each_output_of_a_tee_is_validated_and_pinned() -> None:
    assert compiled("-map", "0", "-f", "tee", "[onfail=ignore]a.mp4|[f=mpegts:select=v]b")[-1] == (
        "[f=mp4:onfail=ignore]./a.mp4|[f=mpegts:select=v]./b"
    )
    assert compiled("-f", "tee", "[f=hls:hls_flags=single_file:hls_segment_filename=h/%d.ts]h/a.m3u8|s_%d.ts")[-1] == (
        "[f=hls:hls_flags=single_file:hls_segment_filename=./h/%d.ts]./h/a.m3u8|[f=mpegts]./s_%d.ts"
    )
    assert compiled("-f", "tee", "[f=segment:segment_time=2]s_%d.mkv")[-1] == (
        "[f=segment:segment_time=2:segment_format=matroska]./s_%d.mkv"
    )
    assert "append_list" in refused("-f", "tee", "[f=hls:hls_flags=append_list]a.m3u8")
    for name in ("[f=segment:segment_time=2]../s_%d.ts", "[f=segment]s_%d", "[f=hls:hls_segment_filename=/x.ts]a.m3u8"):
        refused("-f", "tee", name)
    for name in (
        "a.mp4|/b.mp4",
        "[f=dash:init_seg_name=../i]a",
        "[f=mp4:use_fifo=1]a",
        "[f=mp4]a\\\\|b",
        "[f=mp4'",
        "[f=tee]a",
    ):
        refused("-f", "tee", name)
    for name in ("", "|", "a.mp4||b.mp4", "[", "[]", "[f", "[f=mp4", "[f=mp4]", "[f=mp4]'/b'", "[f='mp4:use_fifo'=1]a"):
        refused("-f", "tee", name)
    # Two levels of escaping are removed, and written back.
    assert compiled("-f", "tee", "[select=\\'v:0,a\\':f=mp4]it\\'s.mp4|'a|b.mkv'")[-1] == (
        "[f=mp4:select=v\\\\:0,a]./it\\'s.mp4|[f=matroska]./a\\|b.mkv"
    )
    again = compiled("-f", "tee", compiled("-f", "tee", "[select=\\'v:0,a\\':f=mp4]it\\'s.mp4")[-1])
    assert again[-1] == "[f=mp4:select=v\\\\:0,a]./it\\'s.mp4"


@pytest.mark.parametrize(
    ("name", "pinned", "writes"),
    [
        ("a.mp4|b.mkv", "[f=mp4]./a.mp4|[f=matroska]./b.mkv", ["a.mp4", "b.mkv"]),
        ("[ f = nut ]a.mp4", "[f=nut]./a.mp4", ["a.mp4"]),
        ("[bsfs/v=null:movflags=+faststart]a.mp4", "[f=mp4:bsfs/v=null:movflags=+faststart]./a.mp4", ["a.mp4"]),
        (
            "[f=segment:segment_format=nut:segment_list=l.csv]s%d.ts",
            "[f=segment:segment_format=nut:segment_list=./l.csv]./s%d.ts",
            ["l.csv"],
        ),
        ("[f=dash:init_seg_name=i.mp4]d/a.mpd", "[f=dash:init_seg_name=i.mp4]./d/a.mpd", ["d/i.mp4", "d/a.mpd"]),
    ],
)
def test_the_format_comes_first_and_each_named_file_is_recorded(name, pinned, writes):
    access = FileAccess(Listing([]))
    assert tee_outputs(name, argument="output", access=access) == pinned
    assert access.writes == writes


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("[onfail=retry]a.mp4", "not an allowed muxer option"),
        ("[select=v;a]a.mp4", "not an allowed muxer option"),
        ("[bsfs=unknown]a.mp4", "the bitstream filter 'unknown'"),
        ("[f=segment:segment_format=hls]s%d.ts", "the format 'hls' is not allowed inside"),
        ("[f=hls:hls_enc_key=short]a.m3u8", "at least 16"),
        ("a.xyz", "the format '' is not allowed inside"),
    ],
)
def test_an_option_of_an_output_follows_the_rule_for_its_type(name, reason):
    with pytest.raises(ArgvNotAllowed, match=reason):
        tee_outputs(name, argument="output", access=FileAccess(Listing([])))
