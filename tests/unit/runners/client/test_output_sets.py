"""The names, versions and expectations of the files of `publish_set`."""

from rota import Media
from rota.runners.client.output_sets import set_request


def test_an_audio_file_beside_videos_needs_no_picture():
    def expectations(expect, *names):
        return list(map(set_request(dict.fromkeys(names, ""), "films", expect).expectation, names))

    video, sound = Media(video="h264", width=64, streams=2, duration_s=8), Media(audio="aac", streams=1)
    assert expectations(video, "a.mpd", "a.m4a", "a.jpg") == [video, Media(audio=True, duration_s=8), None]
    assert expectations(video, "a.m4a") == [video]
    assert expectations(sound, "a.m3u8", "a.m4a") == [sound, sound]
