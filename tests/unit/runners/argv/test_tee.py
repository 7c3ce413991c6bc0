"""Validating and pinning the outputs of the tee muxer."""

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
