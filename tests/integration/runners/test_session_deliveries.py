"""Which outputs a media session delivers, across previews, file names, tries and restarts."""

import json

import pytest

from tests.integration.runners.local_apps import local_environ

pytestmark = pytest.mark.ci

FILMS = """
    SPEC = {"requested": {"durationSec": 4, "width": 128, "height": 72}}

    async def film(session, name, seconds):
        await session.ffmpeg(["-y", "-f", "lavfi", "-i", f"testsrc=duration={seconds}:size=128x72:rate=5", name])
        return (await session.publish(name, to=name)).key
"""


@pytest.fixture
def outcomes(site):
    """Runs one job of each named task of a program, without a gateway."""

    def run(source, *tasks):
        site.write(FILMS + source)
        for task in tasks:
            site.sql("SELECT rota.enqueue(%s, max_tries => 1)", task)
        site.worker("--alone", **local_environ(site.folder))
        return site.outcomes()

    return run


def test_a_preview_may_come_first_and_a_file_is_found_in_either_unicode_form(outcomes):
    source = r"""
    @app.job
    async def preview(ctx):
        async with ctx.session("video.compile", spec=SPEC, fontset="0") as session:
            for _ in range(2):
                await session.stage("copy.mp4", source=await film(session, "preview.mp4", 1))
            await film(session, "film.mp4", 4)
        return [(await app.objects.read(key))[4:8].decode() for key in ("preview.mp4", "film.mp4")]

    @app.job
    async def names(ctx):
        found = []
        async with ctx.session("video.compile") as session:
            for made, used in (("\u00e9/e\u0301", "e\u0301/\u00e9"), ("u\u0308", "\u00fc")):
                await film(session, f"{made}.mp4", 1)
                await session.ffmpeg(["-i", f"{used}.mp4", "-f", "null", "-"])
                await session.publish(f"{used}.mp4")
                found.append((await session.stat(f"{used}.mp4")).bytes == len(await session.read(f"{used}.mp4")))
            await session.ffmpeg(["-i", f"{made}.mp4", f"{made}%d.jpg"])
            await session.ffmpeg(["-i", f"{used}%d.jpg", "-f", "null", "-"])
        return found
    """
    assert outcomes(source, "preview", "names") == [("done", ["ftyp", "ftyp"]), ("done", [True, True])]


@pytest.mark.soak
def test_a_short_film_is_refused_and_two_unicode_forms_can_be_two_files(outcomes):
    source = r"""
    @app.job
    async def short(ctx):
        await app.objects.put("short/old.mp4", b"the last good film")
        try:
            async with ctx.session("video.compile", spec=SPEC) as session:
                for name in ("old", "old", "new"):
                    await film(session, f"short/{name}.mp4", 1)
        except rota.VerificationFailed:
            return [(await app.objects.read(found.key)).decode() for found in await app.objects.list("short/")]

    @app.job
    async def stepwise(ctx):
        async with ctx.session("video.compile", spec=SPEC) as session:
            await ctx.step("film", film, session, "step.mp4", 1, max_tries=1)

    @app.job
    async def names(ctx):
        async with ctx.session("video.compile") as session:
            names = [await film(session, "\u00e9.mp4", 1), await film(session, "e\u0301.mp4", 2)]
            return len({await session.read(name) for name in names})
    """
    assert outcomes(source, "short", "stepwise", "names") == [
        ("done", ["the last good film"]),
        ("failed", None),
        ("done", 2),
    ]


@pytest.mark.soak
def test_side_files_durations_of_their_own_and_playlists_of_single_files_are_delivered(outcomes):
    source = r"""
    @app.job
    async def marked(ctx):
        async with ctx.session("video.compile", spec=SPEC) as session:
            await session.ffmpeg(["-f", "lavfi", "-i", "testsrc=duration=1:size=32x18:rate=5", "a.mp4"])
            for key, expect in (("side.mp4", rota.Media()), ("own.mp4", rota.Media(duration_s=1))):
                await session.publish("a.mp4", to=f"marked/{key}", expect=expect)
        return [found.key for found in await app.objects.list("marked/")]

    @app.job
    async def apart(ctx):
        async with ctx.session("video.compile", spec=SPEC) as session:
            source = ["-f", "lavfi", "-i", "testsrc=duration=4:size=128x72:rate=5", "-pix_fmt", "yuv420p", "-g", "10"]
            await session.ffmpeg([*source, "-hls_time", "2", "a.m3u8"])
            await session.publish("a.m3u8", to="lists/a.m3u8")
            was_there = await app.objects.read("lists/a.m3u8") == await session.read("a.m3u8")
            for name in ("a0.ts", "a1.ts"):
                await session.publish(name, to=f"segments/{name}")
        return was_there
    """
    assert outcomes(source, "marked", "apart") == [("done", ["marked/own.mp4", "marked/side.mp4"]), ("done", True)]


def test_a_later_try_withdraws_a_short_film_and_does_not_skip_its_verdict(site):
    source = r"""
    @app.job(lease_s=30, retry=rota.Fixed(0.1))
    async def crashes(ctx):
        if ctx.job.lease.epoch == 1:
            await app.objects.put("film.mp4", b"the last good film")
        async with ctx.session("video.compile", spec=SPEC) as session:
            await film(session, "film.mp4", 1)
            if ctx.job.lease.epoch == 1:
                await film(session, "first-try.mp4", 1)
                os.kill(os.getpid(), 9)

    @app.job(retry=rota.Fixed(0.1))
    async def stepwise(ctx):
        async def publish(session):
            source = ["-f", "lavfi", "-i", "testsrc=duration=1:size=128x72:rate=5", "-pix_fmt", "yuv420p"]
            await session.ffmpeg([*source, "a.m3u8"])
            for name in ("a.m3u8", "a0.ts"):
                await session.publish(name, to=name)

        async with ctx.session("video.compile", spec=SPEC) as session:
            await ctx.step("publish", publish, session)

    @app.task(retry=rota.Fixed(0.1))
    async def interrupted(name, lengths):
        ctx = rota.current()
        async with ctx.session("video.compile", spec=SPEC) as session:
            for n, seconds in enumerate(lengths):
                await ctx.step(str(n), film, session, f"{name}{n}.mp4", seconds)
                if ctx.job.lease.epoch == n + 1:
                    raise ConnectionError
    """
    site.write(FILMS + source)
    environ = local_environ(site.folder)
    site.sql("SELECT rota.enqueue('crashes', max_tries => 2)")
    assert site.rota("worker", "shop:app", "--alone", **environ).status == -9
    site.sql("SELECT rota.enqueue('stepwise', max_tries => 3)")
    for name, lengths in {"before": [1, 4], "after": [4, 1], "short": [1]}.items():
        payload = json.dumps({"name": name, "lengths": lengths})
        site.sql("SELECT rota.enqueue('interrupted', %s, max_tries => 4)", payload)
    site.worker("--alone", **environ)
    assert [state for state, _ in site.outcomes()] == ["failed", "failed", "done", "done", "failed"]
    listing = "print([found.key for found in asyncio.run(app.objects.list()) if '/' not in found.key])"
    assert site.run(listing, **environ) == str(
        ["a0.ts", "after0.mp4", "after1.mp4", "before0.mp4", "before1.mp4", "film.mp4"]
    )
    assert site.run("print(asyncio.run(app.objects.read('film.mp4')))", **environ) == "b'the last good film'"


@pytest.mark.soak
def test_a_restart_is_judged_by_what_its_own_steps_publish(site):
    source = r"""
    runs = []

    @app.job
    async def restarted(ctx):
        async with ctx.session("video.compile", spec=SPEC) as session:
            runs.append(run := len(runs) + 1)
            await ctx.step("film", film, session, f"{run}.mp4", 1 if run == 2 else 4)
            if run == 1:
                raise ConnectionError
    """
    site.write(FILMS + source)
    site.sql("SELECT rota.enqueue('restarted', max_tries => 1)")
    [(job,)] = site.sql("SELECT id::text FROM rota.jobs")
    site.worker("--alone", **local_environ(site.folder))
    states = [site.outcomes()[0][0]]
    for _ in range(2):
        assert site.rota("jobs", "retry", job, "--restart").status == 0
        states.append(site.outcomes()[0][0])
    assert states == ["failed", "failed", "done"]
