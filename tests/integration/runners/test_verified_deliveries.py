"""A block is delivered if its outputs contain what was ordered, whatever the source is and however they are published.

The seeded tests generate an upload, a way to publish its renditions, and a way to truncate one of them.
"""

import asyncio
import random

import pytest

import rota
from tests.integration.runners.films import (
    FAST,
    HLS,
    SECONDS,
    encode,
    ffmpeg_here,
    files_in,
    held_upright,
    keys_of,
    order,
    picture,
    publish_each,
    publish_set,
    refusal_of,
    session_of,
    sound,
)
from tests.integration.runners.local_apps import local_app

LATE_CUE = "1\n00:00:01,000 --> 00:00:02,000\nHello\n\n2\n00:00:40,000 --> 00:00:41,000\nLate\n"
PACKAGINGS = {
    "mp4": "{}.mp4",
    "mkv": "{}.mkv",
    "hls": HLS + " {}/index.m3u8",
    "fmp4": HLS + " -hls_segment_type fmp4 {}/index.m3u8",
    "dash": "-f dash -seg_duration 2 {}/index.mpd",
}


@pytest.fixture
async def app(tmp_path):
    async with local_app(tmp_path) as app:
        yield app


class Scenario:
    """One upload, and how a service turns it into a large and a small rendition, a preview and a thumbnail."""

    def __init__(self, seed):
        self.random = choose = random.Random(seed)
        self.packaging = list(PACKAGINGS)[seed % len(PACKAGINGS)]
        self.size = choose.choice([(128, 72), (131, 73), (97, 55), (72, 128)])
        self.is_rotated, self.is_variable, self.has_cover, self.has_subtitles, self.as_set, self.is_small = (
            choose.random() < 0.45 for _ in range(6)
        )
        self.has_sound = choose.random() < 0.7
        self.expect = choose.choice([None, None, rota.Media(video="h264")])
        self.spec = order(*(side * (3 if self.is_small else 1) for side in self.size))

    async def upload(self, app, folder):
        (folder / "cues.srt").write_text(LATE_CUE)
        await ffmpeg_here(folder, f"{picture(size='32x32')} -frames:v 1 cover.jpg")
        inputs = [picture(size="{}x{}".format(*self.size)), *([sound()] * self.has_sound)]
        inputs += ["-i cues.srt"] * self.has_subtitles + ["-i cover.jpg"] * self.has_cover
        options = " ".join(f"-map {n}" for n in range(len(inputs))) + " -c:v:0 mpeg4 -c:s mov_text -fps_mode:v:0 vfr"
        options += " -filter:v:0 select=not(between(n\\,9\\,17)+between(n\\,28\\,36))" * self.is_variable
        options += " -c:v:1 copy -disposition:v:1 attached_pic" * self.has_cover
        await ffmpeg_here(folder, f"{' '.join(inputs)} {options} upload.mp4")
        film = (folder / "upload.mp4").read_bytes()
        await app.objects.put("upload", held_upright(film) if self.is_rotated else film)

    def rendition(self, name, divisor, cut=None):
        filters = f"scale=trunc(iw/{2 * divisor})*2:trunc(ih/{2 * divisor})*2" + ",trim=end=1.5" * (cut == "picture")
        options = "-t 1.5" if cut == "whole" else ""
        if self.packaging in ("mp4", "mkv"):
            options += f" -map 0:s? -c:s {'mov_text' if self.packaging == 'mp4' else 'srt'}"
            options += " -map 0:v:1? -c:v:1 copy" * (self.packaging == "mp4")
        packaging = PACKAGINGS[self.packaging].format(f"out/{name}")
        return f"-map 0:v:0 -map 0:a? {FAST} -filter:v:0 {filters} -fps_mode:v:0 vfr {options} {packaging}"

    async def deliver(self, app, to, cuts):
        async with session_of(app, self.spec) as session:
            await session.stage("in.mp4", source="upload")
            outputs = [self.rendition("large", 1, cuts.get("large")), self.rendition("small", 2, cuts.get("small"))]
            outputs += [f"-map 0:v:0 -t 2 {FAST} -s 32x18 preview.mp4", "-map 0:v:0 -frames:v 1 poster.jpg"]
            outputs += ["-map 0:a out/sound.m4a"] * (self.has_sound and self.as_set)
            await encode(session, "-i in.mp4 " + " ".join(outputs))
            calls = [session.publish(name, to=f"{to}/{name}") for name in ("preview.mp4", "poster.jpg")]
            if self.as_set:
                calls.append(session.publish_set("out", to=f"{to}/out", expect=self.expect))
            else:
                for path in await files_in(session, "out"):
                    is_film = path.endswith((".m3u8", ".mpd")) or path.count("/") == 1
                    calls.append(session.publish(path, to=f"{to}/{path}", expect=self.expect if is_film else None))
            self.random.shuffle(calls)
            try:
                for call in calls:
                    await call
            finally:
                for call in calls:
                    call.close()


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(15))
async def test_every_correct_delivery_passes_and_every_truncated_one_fails(app, tmp_path, seed):
    scenario = Scenario(seed)
    await scenario.upload(app, tmp_path)
    assert await refusal_of(scenario.deliver(app, "good", {})) is None, vars(scenario)
    assert len([key for key in await keys_of(app, "good/out/") if "large" in key or "small" in key]) >= 2
    assert {"good/preview.mp4", "good/poster.jpg"} < set(await keys_of(app))

    # Published alone, a short rendition beside a complete one is a side file.
    names = (
        scenario.random.choice([["large"], ["small"], ["large", "small"]]) if scenario.as_set else ["large", "small"]
    )
    cuts = {name: scenario.random.choice(["whole", "picture"]) for name in names}
    assert await refusal_of(scenario.deliver(app, "bad", cuts)) is not None, (cuts, vars(scenario))
    assert set(await keys_of(app, "bad/")) <= {"bad/poster.jpg"}
    assert await keys_of(app, "runner-") == []


X264 = "-c:v libx264 -preset veryfast -pix_fmt yuv420p -g 10 -c:a aac -fps_mode vfr"
"""Unlike `FAST`, it has B-frames."""
STILL_END = "-vf tpad=stop_duration=7:stop_mode=clone"
SHAPES = {
    "upright": (picture(20, "144x256"), "-s 72x128", "-s 54x96", "size is 54x96"),
    "late picture": (f"-itsoffset 12 {picture(8)} {sound(20)}", "", "-vf trim=end=16", "its picture lasts"),
    "short picture": (f"{picture(6)} {sound(20)}", "", "-vf trim=end=4", "its picture lasts"),
    "still end": (f"{picture(13)} {STILL_END}", "-vf mpdecimate", "-vf mpdecimate -t 12", "it lasts 12 s"),
    "narrated still end": (
        f"{picture(13)} {sound(20)} {STILL_END}",
        "-vf mpdecimate",
        "-vf trim=end=12",
        "picture lasts",
    ),
    "still middle": (
        f"{picture(20)} -vf select='lt(t,4)+gte(t,12)',fps=5",
        "-vf mpdecimate -bf 0",
        "-vf mpdecimate -bf 0 -t 14",
        "it lasts 14 s",
    ),
    "slides": (f"{picture(20)} -vf fps=1/4,fps=5", "-vf mpdecimate -bf 0", "-t 16", "it lasts 16 s"),
    "last pauses": (
        f"{picture(20)} -vf select='lt(n,15)+eq(n,40)+eq(n,70)+eq(n,99)',fps=5",
        "-vf mpdecimate",
        "-vf mpdecimate -t 15",
        "not 20 s",
    ),
}
"""Uploads of 20 seconds, each with the options of a correct and of a wrong rendition, and why that is refused."""
CONTAINERS = PACKAGINGS | {
    "ts": "{}.ts",
    "separate sound": HLS + " -b:v 50k -master_pl_name master.m3u8 {}/%v/index.m3u8",
}


async def check_shape(app, folder, shape, container, *, as_set):
    upload, correct, wrong, reason = SHAPES[shape]
    await ffmpeg_here(folder, f"{upload} {X264} -qp 0 upload.mkv")
    await app.objects.put("upload", (folder / "upload.mkv").read_bytes())
    is_separate = container == "separate sound" and "sine" in upload

    async def deliver(options, to):
        async with session_of(app, order(seconds=20)) as session:
            await session.stage("in.mkv", source="upload")
            *argv, output = f"-i in.mkv {X264} {options} {CONTAINERS[container].format('out/film')}".split()
            await session.ffmpeg([*argv, *["-var_stream_map", "v:0,agroup:a a:0,agroup:a"] * is_separate, output])
            await (publish_set if as_set else publish_each)(session, "out", to)

    await deliver(correct, "good")
    assert await keys_of(app, "good/") != []
    with pytest.raises(rota.VerificationFailed, match=reason):
        await deliver(wrong, "bad")
    assert await keys_of(app, "bad/") == []


@pytest.mark.parametrize(
    ("shape", "container"),
    [
        ("last pauses", "mp4"),
        ("still end", "mkv"),
        pytest.param("late picture", "ts", marks=pytest.mark.soak),
        pytest.param("still middle", "hls", marks=pytest.mark.soak),
    ],
)
async def test_a_rendition_may_lack_only_what_its_upload_lacks(app, tmp_path, shape, container):
    await check_shape(app, tmp_path, shape, container, as_set=container != "ts")


@pytest.mark.soak
@pytest.mark.parametrize("shape", SHAPES)
async def test_every_shape_of_upload_is_judged_alike_in_any_container(app, tmp_path, shape, seed):
    choose = random.Random(f"{seed} {shape}")
    await check_shape(app, tmp_path, shape, choose.choice(list(CONTAINERS)), as_set=choose.random() < 0.5)


@pytest.mark.parametrize(
    "container",
    [
        one if one in ("mp4", "ts", "separate sound") else pytest.param(one, marks=pytest.mark.soak)
        for one in CONTAINERS
    ],
)
async def test_a_short_sound_is_refused_if_expect_states_another_length(app, container):
    start_s = 12 if container == "ts" else 0
    inputs = f"{picture(20)} -itsoffset {start_s} -f lavfi -i sine=duration=6"
    *argv, output = f"{inputs} {X264} {CONTAINERS[container].format('out/film')}".split()
    argv += ["-var_stream_map", "v:0,agroup:a a:0,agroup:a"] * (container == "separate sound")

    async def deliver(to, length_s, spec):
        async with session_of(app, spec) as session:
            await session.ffmpeg([*argv, output])
            expect = rota.Media(audio_duration_s=length_s)
            if output.endswith((".m3u8", ".mpd")):
                await session.publish_set("out", to=to, expect=expect)
            else:
                await session.publish(output, to=f"{to}/{output}", expect=expect)

    if container == "mp4":  # for the others, the refusal shows that the length was measured correctly
        await deliver("good", 6, order(seconds=20))
        assert await keys_of(app, "good/") != []
    with pytest.raises(rota.VerificationFailed, match=r"its sound lasts [56][.\d]* s, not 20 s"):
        await deliver("bad", 20, {})
    assert await keys_of(app, "bad/") == []


async def deliver_one(app, command, name, *, spec=None, **options):
    async with session_of(app, spec) as session:
        await session.write("cues.srt", LATE_CUE)
        await encode(session, f"{command} {name}")
        await session.publish(name, to=name, **options)


@pytest.mark.soak
@pytest.mark.parametrize("name", ["a.mp4", "a.mkv"])
async def test_the_picture_decides_how_long_a_film_is(app, name):
    short, subtitles = f"{picture(3)} {sound()} {FAST}", "-c:s mov_text" if name == "a.mp4" else ""
    for options in ({}, {"expect": rota.Media(streams=2)}, {"expect": rota.Media(duration_s=SECONDS), "spec": {}}):
        assert "its picture lasts 3 s" in await refusal_of(deliver_one(app, short, name, **options))
    assert await keys_of(app) == []
    for expect in (None, rota.Media(duration_s=SECONDS)):
        await deliver_one(app, f"{picture()} -i cues.srt {FAST} {subtitles}", name, expect=expect)


async def test_a_cover_is_no_video_and_pixels_need_not_be_square(app):
    song = f"{sound()} {picture(0.2, '32x32')} -map 0 -map 1 -c:v mjpeg"
    await deliver_one(app, song, "a.mp3", expect=rota.Media(video=False, duration_s=SECONDS))
    narrow = f"{picture(size='64x48')} -vf setsar=2 {FAST}"
    await deliver_one(app, narrow, "a.mp4", spec=order(128, None), expect=rota.Media(video=True))


@pytest.mark.soak
async def test_a_size_that_no_source_explains_is_refused(app):
    await deliver_one(app, f"{picture()} {FAST}", "upload.mp4")

    async def deliver(filters):
        async with session_of(app) as session:
            await session.stage("in.mp4", source="upload.mp4")
            await encode(session, f"-i in.mp4 -vf {filters} {FAST} a.mp4")
            await session.publish("a.mp4", to="a.mp4")

    assert "72x128, not 128x72" in await refusal_of(deliver("transpose"))
    assert "96x54, not 128x72" in await refusal_of(deliver("scale=96:54"))


@pytest.mark.soak
async def test_publishes_that_run_at_once_get_one_verdict(app):
    async def deliver(*lengths):
        async with session_of(app) as session:
            await encode(session, picture() + "".join(f" {FAST} -t {length} {length}.mp4" for length in lengths))
            await asyncio.gather(*(session.publish(f"{length}.mp4", to=f"{length}.mp4") for length in lengths))

    assert "not 8 s" in await refusal_of(deliver(1, 2, 3))
    assert await keys_of(app) == []
    await deliver(1, SECONDS, 2)
    assert await keys_of(app) == ["1.mp4", "2.mp4", "8.mp4"]


@pytest.mark.soak
async def test_of_concurrent_publishes_to_one_key_the_last_call_is_stored(app):
    async with session_of(app) as session:
        await encode(session, f"{picture()} {FAST} film.mp4 {FAST} -t 1 short.mp4")
        *_, last = await asyncio.gather(*(session.publish(name, to="a.mp4") for name in ("short.mp4", "film.mp4")))
    assert (await app.objects.stat("a.mp4")).size_bytes == last.bytes
