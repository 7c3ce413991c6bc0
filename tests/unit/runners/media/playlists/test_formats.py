"""Reading playlists of HLS and DASH, and renaming the files that they refer to."""

import pytest

from rota.runners.client.output_sets import version_of, versioned, versions_in
from rota.runners.media.playlists.formats import is_playlist, read_playlist, renamed
from rota.runners.media.playlists.model import PLAYLIST_BYTES_MAX, InvalidPlaylist

HLS = """#EXTM3U
#EXT-X-KEY:METHOD=AES-128,URI="https://keys.invalid/a.key",IV=0x1
#EXT-X-MAP:URI="init.mp4",BYTERANGE="700@0"
#EXTINF:2.5,a title
#EXT-X-BYTERANGE:100@700
parts/my film.m4s
#EXTINF:1.5,
#EXT-X-BYTERANGE:50
parts/my%20film.m4s?v=1/2
#EXT-X-DISCONTINUITY
#EXTINF:1,
https://ads.invalid/spot.m4s
#EXT-X-ENDLIST
"""
MPD = """<?xml version="1.0"?>
<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" mediaPresentationDuration="PT0H1M0.5S"><BaseURL>v/</BaseURL><Period>
<AdaptationSet contentType="video">
<SegmentTemplate timescale="10" initialization="$RepresentationID$/i.mp4"
 media="$RepresentationID$/$Time$-$Number%02d$">
<SegmentTimeline><S t="5" d="200" r="{repeats}"/><S d="5"/></SegmentTimeline></SegmentTemplate>
<Representation id="hd"/></AdaptationSet></Period></MPD>
"""
NAMES = {"a/init.mp4", "a/parts/my film.m4s", "a/a.key"}


@pytest.mark.parametrize("saved", [HLS, "\ufeff" + HLS.replace("\n", "\r\n"), HLS.replace("\n", " \n\n").rstrip()])
def test_an_hls_playlist_is_read_and_renamed_as_editors_save_it(saved):
    [rendition] = read_playlist(saved.encode()).renditions
    spans = [[segment.span for segment in part] for part in rendition.parts]
    assert spans == [[(0, 700), (700, 100), (800, 50)], [(0, 700), None]]
    assert (rendition.stated_s, rendition.is_opaque) == (5, True)

    rewritten, listed = versioned("a/index.m3u8", saved.encode(), NAMES, "v-")
    playlist = read_playlist(rewritten)
    assert listed == NAMES - {"a/a.key"} and playlist.extras == ("https://keys.invalid/a.key",)
    assert playlist.uris() == [
        "v-init.mp4",
        "parts/v-my film.m4s",
        "parts/v-my%20film.m4s?v=1/2",
        "v-init.mp4",
        "https://ads.invalid/spot.m4s",
    ]


def test_an_mpd_is_expanded_and_renamed():
    content = MPD.format(repeats=2).encode()
    playlist = read_playlist(content)
    assert playlist.uris() == ["v/hd/i.mp4", "v/hd/5-01", "v/hd/205-02", "v/hd/405-03", "v/hd/605-04"]
    assert (playlist.ends_at_s, playlist.renditions[0].stated_s) == (60.5, 60.5)
    rewritten, listed = versioned("a.mpd", content, playlist.uris(), "v-")
    assert listed == set(playlist.uris()) and read_playlist(rewritten).uris()[:2] == ["v/hd/v-i.mp4", "v/hd/v-5-01"]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "does not start with"),
        ("#EXTM3U\n#EXT-X-ENDLIST", "lists no segments"),
        ("#EXTM3U\n#EXTINF:nan,\na.ts", "invalid line '#EXTINF:nan,'"),
        ("#EXTM3U\n#EXT-X-BYTERANGE:-1@0\na.ts", "invalid line"),
        ("#EXTM3U\n#EXT-X-MAP:\na.ts", "invalid line"),
        ("#EXTM3U\n" + "a\n" * 200_001, "more than 200,000 segments"),
        ("#EXTM3U\n" + "".join(f"#EXT-X-STREAM-INF:\n{n}\n" for n in range(257)), "more than 256 renditions"),
        (MPD.format(repeats=1).replace("<Representation", "<Representation/>" * 256 + "<Representation"), "256 rend"),
        ("<MPD", "not a valid MPD"),
        ('<!DOCTYPE a [<!ENTITY b "c">]><MPD/>', "document type"),
        (MPD.format(repeats=10**15), "more than 200,000 segments"),
        (MPD.format(repeats="x"), "not a valid MPD"),
        (MPD.format(repeats=1).replace('"10"', '"0"'), "not a valid MPD"),
        (MPD.format(repeats=1).replace("$Time$", "$Time$" * 1000), "URI"),
    ],
    ids=range(14),
)
def test_a_malformed_or_oversized_playlist_is_refused_with_its_cause(text, reason):
    with pytest.raises(InvalidPlaylist, match=reason):
        read_playlist(text.encode())


def test_only_the_versions_of_the_same_folder_are_recognized():
    ours, theirs = version_of("films/1/", "0" * 12), version_of("films/1/720p/", "1" * 12)
    assert versions_in(f"#EXTM3U\n720p/{ours}a.m3u8\n{theirs}b.ts".encode(), "films/1/") == {ours}


def test_a_playlist_is_recognised_by_its_extension():
    assert list(filter(is_playlist, ["a.M3U8", "a.mpd", "a.m3u", "mpd", "a.mpd/b.ts"])) == ["a.M3U8", "a.mpd"]


def test_an_mpd_may_start_with_a_byte_order_mark_and_whitespace():
    content = MPD.format(repeats=0)
    assert read_playlist(f"\ufeff\n {content}".encode()) == read_playlist(content.encode())


def test_renaming_keeps_bytes_that_are_not_utf_8():
    assert renamed(b"#EXTM3U\n#\xff\n\xe9.ts\n", lambda uri: "v-" + uri) == b"#EXTM3U\n#\xff\nv-\xe9.ts\n"


def test_an_oversized_playlist_is_not_parsed():
    with pytest.raises(InvalidPlaylist, match="more than 16,777,216 bytes"):
        read_playlist(bytes(PLAYLIST_BYTES_MAX + 1))
