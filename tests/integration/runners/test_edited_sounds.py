"""A film whose sound is shorter than its source's on purpose is delivered, with a warning."""

from tests.integration.runners.local_apps import local_environ

EDITS = """
    EDITS = {
        "fade-out.m3u8": "-af afade=out:st=16:d=1,atrim=end=17 -hls_playlist_type vod",
        "jingle.mpd": "-f lavfi -i sine=duration=3 -map 0:v -map 1",
        "end-card.m3u8": "-vf tpad=stop_duration=8,trim=end=20 -af atrim=end=12 -hls_playlist_type vod",
        "slow-motion.mpd": "-vf trim=end=10,setpts=2*PTS -af atrim=end=10",
    }

    @app.task
    async def edit():
        source = "-f lavfi -i testsrc=duration=20:size=32x18:rate=2 -f lavfi -i sine=duration=20:sample_rate=8000"
        async with rota.current().session("video.compile") as session:
            await session.ffmpeg([*source.split(), "-pix_fmt", "yuv420p", "upload.mp4"])
            await session.stage("in.mp4", source=(await session.publish("upload.mp4", to="upload.mp4")).key)
            for n, (name, options) in enumerate(EDITS.items()):
                await session.ffmpeg(["-i", "in.mp4", *options.split(), f"{n}/{name}"])
                await session.publish_set(str(n), to=str(n), expect=rota.Media(duration_s=20, tolerance_s=1))
        return [found.key for found in await app.objects.list() if found.key[2:] in EDITS]
"""
PLAYLISTS = ["0/fade-out.m3u8", "1/jingle.mpd", "2/end-card.m3u8", "3/slow-motion.mpd"]


def test_playlists_with_an_edited_sound_are_delivered(site):
    site.write(EDITS)
    site.sql("SELECT rota.enqueue('edit', max_tries => 1)")
    site.worker("--alone", **local_environ(site.folder))
    assert site.outcomes() == [("done", PLAYLISTS)]
    site.wait_until("count(*) = 4 FROM rota.job_logs WHERE event = 'short sound'")
