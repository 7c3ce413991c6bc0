"""Reading the tags of an HLS playlist."""

import pytest

from rota.runners.media.playlists import hls
from rota.runners.media.playlists.model import InvalidPlaylist, Playlist, Rendition, Segment


def read(lines):
    return hls.read("\n".join(["#EXTM3U", *lines.split()]))


def test_a_master_playlist_includes_each_playlist_once():
    playlist = read(
        '#EXT-X-MEDIA:TYPE=AUDIO,URI="a.m3u8" #EXT-X-SESSION-DATA:URI="d.json" #comment:URI="x" '
        "#EXT-X-STREAM-INF:BANDWIDTH=1 v.m3u8 #EXT-X-STREAM-INF:BANDWIDTH=2 v.m3u8"
    )
    assert playlist == Playlist(playlists=("a.m3u8", "v.m3u8"), extras=("d.json",))


def test_only_a_different_header_starts_a_new_part():
    playlist = read('#EXT-X-MAP:URI="i" a #EXT-X-MAP:URI="i" b #EXT-X-MAP:URI="j" c')
    assert playlist.renditions[0].parts == (
        (Segment("i", is_header=True), Segment("a"), Segment("b")),
        (Segment("j", is_header=True), Segment("c")),
    )


def test_a_gap_makes_one_segment_optional_and_the_rendition_opaque():
    [rendition] = read("#EXT-X-GAP #EXTINF:0, a #EXTINF:1.5, b").renditions
    assert rendition == Rendition(((Segment("a", is_optional=True), Segment("b")),), 1.5, is_opaque=True)


@pytest.mark.parametrize(
    ("lines", "is_film", "is_opaque"),
    [
        ("#EXT-X-KEY:METHOD=NONE a.ts", True, False),
        ('#EXT-X-PRELOAD-HINT:URI="b.ts" a.ts', True, False),
        ("#EXT-X-I-FRAMES-ONLY a.ts", False, False),
        ("a.vtt?v=1.2", False, False),
    ],
)
def test_subtitles_and_key_frames_are_no_films_and_only_a_real_key_hides_one(lines, is_film, is_opaque):
    [rendition] = read(lines).renditions
    assert (rendition.is_film, rendition.is_opaque) == (is_film, is_opaque)


@pytest.mark.parametrize(
    ("lines", "dropped"),
    [
        ("#EXT-X-MEDIA-SEQUENCE:1 720p_010.ts 720p_011.ts #EXT-X-ENDLIST", "720p_009.ts"),
        ("#EXT-X-MEDIA-SEQUENCE:0 s1.ts #EXT-X-ENDLIST", None),
        ("#EXT-X-MEDIA-SEQUENCE:1 s1.ts", None),
        ("#EXT-X-MEDIA-SEQUENCE:1 #EXT-X-BYTERANGE:1@0 s1.ts #EXT-X-ENDLIST", None),
    ],
)
def test_a_finished_playlist_that_starts_late_names_the_segment_before_its_first(lines, dropped):
    assert read(lines).dropped == dropped


@pytest.mark.parametrize("tag", ["#EXTINF:-1,", "#EXTINF:inf,", "#EXT-X-BYTERANGE:1@-1", "#EXT-X-MEDIA-SEQUENCE:x"])
def test_a_number_that_makes_no_sense_is_invalid(tag):
    with pytest.raises(InvalidPlaylist, match=f"invalid line '{tag}'"):
        read(f"{tag} a.ts")


def test_a_playlist_may_have_as_many_segments_as_the_limit(monkeypatch):
    monkeypatch.setattr(hls, "SEGMENTS_MAX", 2)
    assert read("a b").uris() == ["a", "b"]
    with pytest.raises(InvalidPlaylist, match="more than 2 segments"):
        read("a b c")
