"""Outputs without an expectation are checked against their extension and the spec, with real ffmpeg."""

import pytest

import rota
from tests.integration.runners.local_apps import COMPILE, TONE, local_app
from tests.integration.runners.test_local_workspaces import TINY, bubblewrap  # noqa: F401 - a fixture

pytestmark = pytest.mark.ci

SPEC = {"requested": {"durationSec": 4, "width": 128, "height": 72}}


def clip(seconds=4, size="128x72"):
    return ["-f", "lavfi", "-i", f"testsrc=duration={seconds}:size={size}:rate=10", "-pix_fmt", "yuv420p"]


@pytest.fixture
async def app(tmp_path):
    async with local_app(tmp_path) as app:
        yield app


async def convert(session, argv, name, **options):
    await session.ffmpeg([*argv, name])
    return await session.publish(name, **{"to": name} | options)


async def publish_bytes(app, content, to, **options):
    await app.objects.put("source", content)
    async with app.session(COMPILE, **options) as session:
        await session.stage("file", source="source")
        return await session.publish("file", to=to)


@pytest.mark.soak
async def test_a_main_output_that_differs_from_the_spec_is_not_stored(app):
    for argv, reason in [(clip(1), "lasts 1 s, not 4 s"), (clip(4, "64x64"), "64x64, not 128x72"), (TONE, "no video")]:
        async with app.session(COMPILE, spec=SPEC) as session:
            await convert(session, clip(1), "preview.mp4", expect=rota.Media())
            await convert(session, argv, "film.mp4", to="film")
            with pytest.raises(rota.VerificationFailed, match=reason):
                await session.close()
    assert [found.key for found in await app.objects.list()] == ["preview.mp4"]


@pytest.mark.soak
async def test_a_block_that_fails_withdraws_its_short_films_but_not_what_was_stored_over_them(app):
    async def publish():
        async with app.session(COMPILE, spec=SPEC) as session:
            await convert(session, clip(1), "a.mp4")
            await session.publish("a.mp4", to="b.mp4")
            await app.objects.put("b.mp4", b"newer")
            raise LookupError

    with pytest.raises(LookupError):
        await publish()
    assert [found.key for found in await app.objects.list()] == ["b.mp4"]


async def test_side_files_are_published_but_do_not_replace_the_main_output(app):
    async with app.session(COMPILE, spec=SPEC) as session:
        await convert(session, [*clip(1, "32x18"), "-frames:v", "1", "-pix_fmt", "yuvj420p"], "thumbnail.jpg")
        await convert(session, TONE, "sound.wav")
        await convert(session, [*clip(1), "-hls_segment_type", "fmp4"], "list.m3u8")
        await session.publish("init.mp4")
        await convert(session, clip(), "film.mkv")
        await convert(session, clip(1, "32x18"), "preview.mkv")
        with pytest.raises(rota.VerificationFailed, match="does not match the spec"):
            await session.publish("preview.mkv", to="film.mkv")


async def test_a_rotated_video_has_the_size_at_which_it_is_shown(app):
    async def publish_without_a_source(content):
        async with app.session(COMPILE, spec=SPEC) as session:
            await session.write("b.mp4", content)
            await session.publish("b.mp4", to="b.mp4")

    async with app.session(COMPILE) as session:
        await convert(session, clip(4, "72x128"), "a.mp4")
    film = bytearray(await app.objects.read("a.mp4"))
    with pytest.raises(rota.VerificationFailed, match="72x128"):
        await publish_without_a_source(bytes(film))
    matrix = film.rindex(b"tkhd") + 44
    film[matrix : matrix + 20] = b"".join((n << 16).to_bytes(4, signed=True) for n in (0, 1, 0, -1, 0))
    await publish_without_a_source(bytes(film))


async def test_content_must_have_the_format_of_its_key(app):
    async with app.session(COMPILE) as session:
        await convert(session, [*clip(), "-movflags", "+faststart"], "a.mp4")
        await session.ffmpeg([*clip(), "a.mkv"])
        for path, key in [("a.mp4", "a.GIF"), ("a.mp4", "a.json"), ("a.mkv", "a.webm")]:
            with pytest.raises(rota.ObjectError, match="formats differ"):
                await session.publish(path, to=key)
    film = await app.objects.read("a.mp4")
    for content, reason in [(b"not a video", "not a .mp4"), (film[:32], "not a media"), (film[:-99], "truncated")]:
        with pytest.raises(rota.VerificationFailed, match=reason):
            await publish_bytes(app, content, "b.mp4")
    assert [found.key for found in await app.objects.list()] == ["a.mp4", "source"]
    await publish_bytes(app, film, "b.mp4")
    assert (await app.objects.stat("b.mp4")).content_type == "video/mp4"


async def test_spot_checks_find_packets_that_do_not_decode(app):
    async with app.session(COMPILE, spot_checks=3) as session:
        await convert(session, [*clip(6), "-g", "10"], "a.mp4")
    film = await app.objects.read("a.mp4")
    end = film.rindex(b"moov") - 4
    damaged = film[: end // 3].ljust(end, b"\0") + film[end:]
    await publish_bytes(app, damaged, "b.mp4")
    with pytest.raises(rota.VerificationFailed, match="cannot be decoded"):
        await publish_bytes(app, damaged, "c.mp4", spot_checks=3)


async def test_a_session_uses_only_keys_below_its_prefix(app):
    await app.objects.put("projects/ab/x", b"theirs")
    async with app.session(COMPILE, prefix="projects/a") as session:
        own = await convert(session, TONE, "a.wav", to=None)
        assert own.key.startswith("projects/a/outputs/")
        await session.stage("x", source=own.key)
        for key in ("projects/ab/x", "projects/a/../ab/x", "projects/a"):
            with pytest.raises(rota.ObjectError, match=r"outside|dot segments"):
                await session.stage("x", source=key)
            with pytest.raises(rota.ObjectError, match=r"outside|dot segments"):
                await session.publish("x", to=key)
    assert await app.objects.read("projects/ab/x") == b"theirs"
    for prefix in ("", "/", "projects//"):
        with pytest.raises(rota.ObjectError, match="Invalid prefix"):
            await app.session(COMPILE, prefix=prefix).__aenter__()


async def test_a_workspace_follows_its_keys_spec_and_prefix(tmp_path, bubblewrap):  # noqa: F811
    async with local_app(tmp_path, **bubblewrap) as app:
        await app.objects.put("projects/ab/x", b"theirs")
        with pytest.raises(rota.SettingsError, match="outside the prefix"):
            await app.workspace(prefix="projects/a", project="ab").__aenter__()
        async with app.workspace(prefix="projects/a/", tenant="acme", spec=SPEC) as workspace:
            await workspace.write("src/compositions/Tiny.ts", TINY)
            await workspace.publish("src/compositions/Tiny.ts")
            with pytest.raises(rota.ObjectError, match="outside"):
                await workspace.stage("x", source="projects/ab/x")
            with pytest.raises(rota.ObjectError, match="formats differ"):
                await workspace.render("Tiny", to="projects/a/a.gif", output="a.mp4")
            await workspace.render("Tiny", to="projects/a/a.mp4")
            await workspace.render("Tiny", to="projects/a/a.gif")
            with pytest.raises(rota.VerificationFailed, match="64x36"):
                await workspace.close()
        assert not await app.objects.list("projects/a/a.mp4")
        assert (await app.objects.read("projects/a/a.gif")).startswith(b"GIF89a")
        assert (await app.objects.stat("projects/a/a.gif")).content_type == "image/gif"
