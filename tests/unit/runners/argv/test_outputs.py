"""Validating outputs, and pinning their muxers and protocols."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv, files
from tests.unit.runners.argv.commands import compiled, refused


@pytest.mark.parametrize(
    ("argv", "muxer"),
    [
        (["o.m4a"], "ipod"),
        (["o_%d.webp"], "image2"),
        (["o.webp"], "webp"),
        (["o.JPG"], "image2"),
        (["-f", "mp4", "o"], "mp4"),
        (["o.m3u8"], "hls"),
        (["-f", "null", "x"], "null"),
    ],
)
def test_the_muxer_is_pinned(argv: list[str], muxer: str) -> None:
    out = compiled(*argv)
    assert out[-3:-1] == ["-f", muxer]


def test_invalid_outputs_are_rejected_with_a_reason() -> None:
    assert "give it with -f" in refused("o.xyz")
    assert "output format is not allowed" in refused("-f", "fifo", "o.mp4")
    assert "output format is not allowed" in refused("-f", "sdl", "o")
    assert "write media to a file" in refused("-f", "wav", "-")
    assert "standard output" in refused("-f", "mp4", "-")
    assert "%03d" in refused("-strftime", "1", "o_%s%n.png")
    assert "last part" in refused("%d/o.png")
    assert "not below the output's folder" in refused("-hls_fmp4_init_filename", "../i.mp4", "h/o.m3u8")
    assert "not allowed inside" in refused("-f", "segment", "-segment_format", "hls", "o_%d.ts")
    assert "not UTF-8 text" in refused("-hls_flags", "+append_list", "old.m3u8")
    assert "append_list" in refused("-hls_flags", "append_list", "o_%v.m3u8")
    assert "stream_groups" in refused("-var_stream_map", "v:0,name:../../x", "v%v/o.m3u8")
    assert "not an allowed muxer option" in refused(
        "-segment_format_options", "protocol_whitelist=http", "-f", "segment", "o_%d.ts"
    )


def test_a_target_implies_the_format_and_a_playlist_may_have_a_base_url() -> None:
    assert compiled("-target", "pal-dvd", "o.bin")[-5:] == ["-protocol_whitelist", "file,pipe", "-f", "dvd", "./o.bin"]
    assert compiled("-target", "film-dv50", "o")[-2] == "dv"
    assert "output format is not allowed" in refused("-target", "pal-../x", "o.mpg")
    assert "not a valid target" in refused("-target", "film-dvd-dvd", "o.mpg")
    assert "https://cdn.example.com/v/" in compiled("-hls_base_url", "https://cdn.example.com/v/", "o.m3u8")
    for prefix in ("file:///x/", "http://h/../x", "//h/", "http://h/\n#EXT", "ftp://h/"):
        refused("-hls_base_url", prefix, "o.m3u8")


def test_the_crypto_protocol_is_allowed_only_for_encrypted_segments() -> None:
    assert compiled("-hls_key_info_file", "ok.info", "o.m3u8")[-5:-3] == ["-protocol_whitelist", "crypto,file,pipe"]
    assert compiled("-hls_key_info_file", "ok.info", "o.mp4")[-5:-3] == ["-protocol_whitelist", "file,pipe"]


def test_pattern_comparisons_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "COMPARISONS_MAX", 1000)
    session = Listing(["in.mp4", *(f"{index}.png" for index in range(100))])
    for argv in (
        [item for index in range(10) for item in ("-passlogfile", f"p{index}")],
        ["-vf", ",".join(f"signature=filename=s{index}_%d" for index in range(10))],
        ["-passlogfile", "p", "o.mp4"] * 4 + ["-f", "tee", "|".join(f"[f=hls]{index}.m3u8" for index in range(6))],
    ):
        with pytest.raises(ArgvNotAllowed, match="too many file name patterns"):
            compile_argv("ffmpeg", ["-i", "in.mp4", *argv, "o.mp4"], session)
    assert compile_argv("ffmpeg", ["-i", "in.mp4", "-passlogfile", "p", "o_%d.mp4"], session)
