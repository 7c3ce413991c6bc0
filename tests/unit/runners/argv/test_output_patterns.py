"""The names that multi-file muxers derive from their output name."""

import re

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from rota.runners.argv.files import FileAccess
from rota.runners.argv.output_patterns import check_key_files, check_sibling_name, written_files, written_pattern
from tests.unit.runners.argv.commands import compiled


def test_append_list_requires_a_playlist_that_names_only_files_below_it() -> None:
    def is_allowed(text: str) -> bool:
        session = Listing(["in.mp4"], {"h/o.m3u8": "#EXTM3U\n#EXTINF:2,\n" + text}, {"h/away": "/etc"})
        try:
            compile_argv("ffmpeg", ["-i", "in.mp4", "-hls_flags", "+append_list", "h/o.m3u8"], session)
        except ArgvNotAllowed:
            return False
        return True

    assert is_allowed("s0.ts\n#EXTINF:2,\ns1.ts\n")
    assert is_allowed("a/s0.ts\r\n")
    for text in ("../x.ts", "/etc/x.ts", "away/x.ts", "s0.ts\r../x.ts", "s0.ts\0/x.ts", "http://h/x.ts"):
        assert not is_allowed(text + "\n"), text
    assert "append_list" in " ".join(compiled("-hls_flags", "append_list", "new.m3u8"))


def session_with_link(name=None):
    return FileAccess(Listing([], links={name: "/outside"} if name else {}))


def may_write(access, path):
    return path in access.writes or any(re.fullmatch(pattern, path) for pattern in access.patterns)


@pytest.mark.parametrize(
    ("muxer", "name", "written", "other"),
    [
        ("image2", "d/a.png", ["d/a.png"], ["d/a1.png"]),
        ("image2", "d/a%03d.png", ["d/a001.png"], ["a001.png", "d/b001.png", "d/a001.jpg"]),
        ("segment", "%Y-%m.ts", ["2027-01.ts"], ["2027.ts"]),
        ("segment", "s$Number$.m4s", ["s1.m4s"], ["t1.m4s"]),
        ("hls", "h/o.m3u8", ["h/o0.ts", "h/o-1.m4s", "h/init.mp4", "h/o_vtt.m3u8"], ["o0.ts", "h/p0.ts", "h/ox.ts"]),
        ("dash", "d/o.mpd", ["d/init-stream0.m4s", "d/chunk-stream0-1.m4s", "d/media_0.m3u8"], ["d/init.mp4"]),
    ],
)
def test_the_files_that_a_muxer_derives_from_a_name_count_as_written(muxer, name, written, other):
    access = session_with_link()
    assert written_files(muxer, "./" + name, argument="output", access=access) == name
    assert [path for path in written + other if may_write(access, path)] == written


@pytest.mark.parametrize(
    ("name", "reason"), [("a%D.ts", "may contain only numbers"), ("%Y/a.ts", "last part"), ("a%T.ts", "colons")]
)
def test_a_conversion_that_could_change_the_folder_is_rejected(name, reason):
    with pytest.raises(ArgvNotAllowed, match=reason):
        written_pattern(name, argument="output", access=session_with_link())


@pytest.mark.parametrize("name", ["%v/a.ts", "a%v.ts", "$RepresentationID$/a.m4s"])
def test_a_name_with_a_variant_is_rejected_if_any_link_leaves_the_session(name):
    assert written_pattern(name, argument="output", access=session_with_link()) == name
    assert written_pattern("a%d.ts", argument="output", access=session_with_link("x")) == "a%d.ts"
    with pytest.raises(ArgvNotAllowed, match="link that leads outside"):
        written_pattern(name, argument="output", access=session_with_link("x"))


def test_the_single_files_of_dash_may_not_be_links_that_leave_the_session():
    with pytest.raises(ArgvNotAllowed, match="link that leads outside"):
        written_files("dash", "o.mpd", argument="output", access=session_with_link("o-stream0.mp4"))


@pytest.mark.parametrize(
    ("output", "paths"), [("h/a/o.m3u8", ["h/a/all.m3u8"]), ("h/%v/o.m3u8", ["h/%v/all.m3u8", "h/all.m3u8"])]
)
def test_a_sibling_is_written_beside_the_output_or_beside_the_folders_of_its_variants(output, paths):
    access = session_with_link()
    assert check_sibling_name("all.m3u8", output, argument="-master_pl_name", access=access) == "all.m3u8"
    assert sorted(access.writes + access.templates) == paths


def test_a_key_is_named_after_the_playlist_or_its_master():
    access = session_with_link()
    check_key_files("h/o.m3u8", ["all.m3u8"], argument="-hls_enc", access=access)
    assert access.writes == ["h/o.m3u8.key", "h/all.m3u8.key"]
