"""The names, versions and expectations of the files of `publish_set`."""

import pytest

from rota import Media
from rota.errors import OpFailed
from rota.interfaces.sessions import WorkspaceEntry
from rota.runners.client.output_sets import paths_below, paths_named, set_request, version_of, versioned, versions_in


def test_an_audio_file_beside_videos_needs_no_picture():
    def expectations(expect, *names):
        return list(map(set_request(dict.fromkeys(names, ""), "films", expect).expectation, names))

    video, sound = Media(video="h264", width=64, streams=2, duration_s=8), Media(audio="aac", streams=1)
    assert expectations(video, "a.mpd", "a.m4a", "a.jpg") == [video, Media(audio=True, duration_s=8), None]
    assert expectations(video, "a.m4a") == [video]
    assert expectations(sound, "a.m3u8", "a.m4a") == [sound, sound]


@pytest.mark.parametrize("to", ["films/1", "films/1/"])
def test_expectations_by_name_apply_only_to_the_named_files(to):
    request = set_request(dict.fromkeys(["a.mp4", "b.mp4", "c.mp4"], ""), to, {"a.mp4": Media(width=64), "b.mp4": None})
    assert request.folder == "films/1/"
    assert list(map(request.expectation, request.paths)) == [Media(width=64), None, None]


def test_the_duration_of_the_sound_is_expected_of_an_audio_file():
    expect = Media(height=36, audio="aac", duration_s=8, audio_duration_s=6, tolerance_s=2)
    request = set_request({"a.mp4": "", "a.m4a": ""}, "films", expect)
    assert request.expectation("a.m4a") == Media(audio="aac", duration_s=6, tolerance_s=2)


@pytest.mark.parametrize(
    ("paths", "expect", "error", "message"),
    [
        ({}, None, OpFailed, "no files to publish"),
        ({"a.mp4": "out/a.mp4"}, {"out/a.mp4": Media()}, ValueError, "Use a name such as 'a.mp4'"),
        ({"a.mp4": "out/a.mp4"}, "h264", TypeError, "must be a rota.Media"),
        ({"a.mp4": "out/a.mp4"}, {"a.mp4": "h264"}, TypeError, "must be a rota.Media"),
    ],
)
def test_invalid_arguments_are_refused(paths, expect, error, message):
    with pytest.raises(error, match=message):
        set_request(paths, "films", expect)


def test_listed_paths_are_named_in_normal_form():
    assert paths_named(["./a.ts", "hd//b.ts"]) == {"a.ts": "./a.ts", "hd/b.ts": "hd//b.ts"}


@pytest.mark.parametrize(
    ("folder", "name"),
    [(".", "out/hd/a.ts"), ("out", "hd/a.ts"), ("./out/hd/", "a.ts"), ("out/hd/a.ts", "a.ts")],
)
def test_the_files_of_a_folder_are_named_relative_to_it(folder, name):
    entries = [WorkspaceEntry("out/hd", "directory", 0), WorkspaceEntry("out/hd/a.ts", "file", 1)]
    assert paths_below(folder, entries) == {name: "out/hd/a.ts"}


def test_a_listing_with_a_file_above_the_folder_is_invalid():
    with pytest.raises(OpFailed, match="outside 'out/hd'"):
        paths_below("out/hd", [WorkspaceEntry("out/a.ts", "file", 1)])


def test_a_playlist_refers_to_the_version_only_for_the_files_of_the_set():
    playlist = '#EXTM3U\n#EXT-X-KEY:METHOD=AES-128,URI="{0}a.key"\n#EXTINF:2,\n{0}a.ts\n#EXTINF:2,\nother.ts\n'
    version = version_of("films/", "0123456789ab")
    rewritten, listed = versioned(
        "hd/a.m3u8", playlist.format("").encode(), {"hd/a.key", "hd/a.ts", "other.ts"}, version
    )
    assert (rewritten.decode(), listed) == (playlist.format(version), {"hd/a.key", "hd/a.ts"})
    assert versions_in(rewritten, "films/") == {version}
