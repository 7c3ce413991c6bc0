"""Media sessions deliver what they did in each release."""

import pytest

from tests.compat.releases import as_on
from tests.integration.runners.local_apps import local_environ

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


@as_on("0.2.0")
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


@as_on("0.3.0")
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
            try:
                await ctx.step("film", film, session, "step.mp4", 1, max_tries=1)
            except rota.StepFailed:
                return "not recorded as delivered"

    @app.job
    async def names(ctx):
        async with ctx.session("video.compile") as session:
            names = [await film(session, "\u00e9.mp4", 1), await film(session, "e\u0301.mp4", 2)]
            return len({await session.read(name) for name in names})
    """
    results = [["the last good film"], "not recorded as delivered", 2]
    assert outcomes(source, "short", "stepwise", "names") == [("done", result) for result in results]
