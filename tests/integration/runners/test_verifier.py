"""Outputs of runners are verified, and then promoted by copy or deleted. Late uploads cannot change them."""

import asyncio
import hashlib
import struct
import subprocess
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from uuid import uuid4

import aiohttp
import pytest
from yarl import URL

from rota.errors import ObjectError, VerificationFailed
from rota.objects.io.s3 import S3ObjectStore
from rota.objects.keys import staging_key
from rota.objects.store import Head, ObjectStore
from rota.runners.client.io.verifier import Verifier
from rota.runners.media.expectation import Media
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.sandbox_probe import detect_sandbox
from rota.runners.media.io.tools import Tools, find_tools
from tests.integration.object_servers import folder_store

MIB = 1024 * 1024
VIDEO = Media(duration_s=2, video="mpeg4", audio=False, width=64, height=48, format="mp4")


@pytest.fixture(scope="session")
def video(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    path = tmp_path_factory.mktemp("film") / "film.mp4"
    source = ["-f", "lavfi", "-i", "testsrc=size=64x48:rate=5:duration=2", "-c:v", "mpeg4"]
    subprocess.run([find_tools().ffmpeg, "-v", "error", *source, path], check=True)
    return path.read_bytes()


class Harness:
    def __init__(self, store: ObjectStore, tools: ToolRunner) -> None:
        self.store = store
        self.verifier = Verifier(store, tools, visible_s=0.1)
        self.staged = staging_key(uuid4(), 0)

    async def keys(self) -> list[str]:
        return [key async for key in self.store.keys("")]

    async def clear(self) -> None:
        await self.store.write("x", b"")  # a bucket is made with its first object
        for key in await self.keys():
            await self.store.delete(key)

    async def read(self, key: str) -> bytes:
        return b"".join([chunk async for chunk in self.store.read(key)])


@pytest.fixture
async def tools() -> AsyncIterator[ToolRunner]:
    found: Tools = find_tools()
    runner = ToolRunner(found, await asyncio.to_thread(detect_sandbox, found.ffprobe))
    yield runner
    await runner.close()


@pytest.fixture
async def harness(tmp_path: Path, tools: ToolRunner) -> AsyncIterator[Harness]:
    async with folder_store(tmp_path / "store") as store:
        yield Harness(store, tools)


@pytest.fixture(params=["folder", "s3"])
async def each_harness(request: pytest.FixtureRequest, tmp_path: Path, tools: ToolRunner) -> AsyncIterator[Harness]:
    """A harness for each kind of store."""
    if request.param == "folder":
        async with folder_store(tmp_path / "store") as folder:
            yield Harness(folder, tools)
        return
    store = S3ObjectStore(request.getfixturevalue("s3_server").settings)
    harness = Harness(store, tools)
    await harness.clear()
    yield harness
    await store.close()


@pytest.mark.ci
@pytest.mark.matrix
async def test_a_matching_output_is_promoted(each_harness: Harness, video: bytes) -> None:
    harness = each_harness
    await harness.store.write(harness.staged, video, content_type="video/mp4")
    digest = hashlib.sha256(video).hexdigest()
    done = await harness.verifier.promote(
        harness.staged, "project/final.mp4", bytes_max=MIB, expect=VIDEO, sha256_hint=digest.upper()
    )
    assert (done.key, done.size_bytes, done.sha256) == ("project/final.mp4", len(video), digest)
    assert await harness.keys() == ["project/final.mp4"] and await harness.read("project/final.mp4") == video
    head = await harness.store.head("project/final.mp4")
    assert head is not None and head.content_type == "video/mp4"


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("content", "bytes_max", "expect", "hint", "word"),  # None: the film
    [
        (None, 100, VIDEO, None, "100 are allowed"),
        (None, MIB, VIDEO, "0" * 64, "SHA-256 differs"),
        (None, MIB, Media(duration_s=5), None, "lasts 2 s"),
        (None, MIB, Media(video="h264"), None, "mpeg4"),
        (None, MIB, Media(audio=True), None, "no audio"),
        (None, MIB, Media(width=1920), None, "width"),
        (b"", MIB, VIDEO, None, "not a media file"),
        (b"these are words and no film", MIB, VIDEO, None, "not a media file"),
        (b"#EXTM3U\n#EXT-X-TARGETDURATION:10\n#EXTINF:10,\nfile:///etc/passwd\n", MIB, VIDEO, None, "not a media file"),
        (b"ffconcat version 1.0\nfile /etc/passwd\n", MIB, Media(), None, "not a media file"),
        (b"\0\0\0\x18ftypmp42" + b"\xff" * 100_000, MIB, Media(), None, "not a media file"),
    ],
)
async def test_a_mismatching_output_is_deleted(  # noqa: PLR0917 - one argument for each column
    harness: Harness, video: bytes, content: bytes | None, bytes_max: int, expect: Media, hint: str | None, word: str
) -> None:
    await harness.store.write("project/final.mp4", b"before")
    await harness.store.write(harness.staged, video if content is None else content)
    with pytest.raises(VerificationFailed, match=word):
        await harness.verifier.promote(
            harness.staged, "project/final.mp4", bytes_max=bytes_max, expect=expect, sha256_hint=hint
        )
    assert await harness.keys() == ["project/final.mp4"] and await harness.read("project/final.mp4") == b"before"


@pytest.mark.ci
@pytest.mark.matrix
async def test_a_truncated_video_is_rejected(each_harness: Harness, video: bytes) -> None:
    harness = each_harness
    await harness.store.write(harness.staged, video[:-200])
    with pytest.raises(VerificationFailed):
        await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB, expect=VIDEO)
    assert await harness.keys() == []


async def test_a_missing_upload_and_non_staging_keys_are_rejected(harness: Harness) -> None:
    with pytest.raises(VerificationFailed, match="Nothing was published"):
        await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB)
    await harness.store.write("project/other.mp4", b"not staged")
    for key in ("project/other.mp4", "runner-staging/1/2/3", "runner-staging/x"):
        with pytest.raises(Exception, match="not a staging key"):
            await harness.verifier.promote(key, "project/final.mp4", bytes_max=MIB)
    assert await harness.keys() == ["project/other.mp4"]


async def test_without_an_expectation_any_content_is_promoted(harness: Harness) -> None:
    await harness.store.write(harness.staged, b'{"shots": []}')
    await harness.verifier.promote(harness.staged, "project/shots.json", bytes_max=MIB)
    assert await harness.read("project/shots.json") == b'{"shots": []}'


async def upload(url: str, content: bytes) -> int:
    """Uploads through a presigned URL as a runner would, and returns the HTTP status."""
    async with (
        aiohttp.ClientSession() as client,
        client.put(URL(url, encoded=True), data=content, headers={"Content-Type": "video/mp4"}) as response,
    ):
        return response.status


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("when", ["during", "after"])
async def test_a_late_upload_does_not_change_the_promoted_object(
    each_harness: Harness, video: bytes, when: str
) -> None:
    harness = each_harness
    url = await harness.store.mint_put(harness.staged, content_type="video/mp4")
    assert await upload(url, video) == 200
    if when == "during":
        copy = harness.store.copy

        async def copy_then_upload(source: str, target: str) -> None:
            # The staged object changes right after it has been copied for verification.
            await copy(source, target)
            await upload(url, b"something else")

        harness.store.copy = copy_then_upload  # type: ignore[method-assign]
    await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB, expect=VIDEO)
    if when == "after":
        # The URL is still valid, but it writes an object that is never read.
        assert await upload(url, b"something else") == 200
    assert await harness.read("project/final.mp4") == video


@pytest.mark.soak
async def test_concurrent_verifications_of_one_output_do_not_interfere(each_harness: Harness, video: bytes) -> None:
    """Between one verification and its promotion, a late upload arrives and a second verification copies it."""
    harness = each_harness
    await harness.store.write(harness.staged, video)
    copy = harness.store.copy
    copied: list[str] = []

    async def copied_twice(source: str, target: str) -> None:
        copied.append(target)
        if target == "project/final.mp4" and len(copied) == 2:
            await harness.store.write(harness.staged, b"something else")
            with pytest.raises(VerificationFailed):
                await harness.verifier.promote(harness.staged, target, bytes_max=MIB, expect=VIDEO)
        await copy(source, target)

    harness.store.copy = copied_twice  # type: ignore[method-assign]
    await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB, expect=VIDEO)
    assert len(copied) == 3
    assert await harness.read("project/final.mp4") == video
    assert await harness.keys() == ["project/final.mp4"]


@pytest.mark.soak
async def test_a_runners_urls_cannot_write_verified_or_final_objects(each_harness: Harness, video: bytes) -> None:
    harness = each_harness
    await harness.store.write("project/in.mp4", video)
    urls = [
        await harness.store.mint_get("project/in.mp4"),
        await harness.store.mint_put(harness.staged, content_type="video/mp4"),
    ]
    assert await upload(urls[1], video) == 200
    await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB, expect=VIDEO)
    verifying = harness.staged.replace("runner-staging", "runner-verifying")
    for key in ("project/final.mp4", verifying, staging_key(uuid4(), 0), f"{harness.staged}0", "project/in.mp4"):
        for url, named in zip(urls, ("project/in.mp4", harness.staged), strict=True):
            for other in (url.replace(named, key), url.replace(named, f"{named}/../../../{key}")):
                status = await upload(other, b"something else")
                assert status in (400, 403, 404), (key, other)
    assert await harness.read("project/final.mp4") == await harness.read("project/in.mp4") == video
    assert await harness.keys() == ["project/final.mp4", "project/in.mp4"]


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("final", ["runner-staging/x/1", "runner-verifying/x/1", "../x", ""])
async def test_reserved_and_invalid_final_keys_are_rejected(harness: Harness, final: str) -> None:
    await harness.store.write(harness.staged, b"x")
    with pytest.raises(ObjectError):
        await harness.verifier.promote(harness.staged, final, bytes_max=MIB)
    assert await harness.keys() == [harness.staged]


async def test_a_store_that_misreports_the_size_leaves_the_output_staged(harness: Harness, video: bytes) -> None:
    await harness.store.write(harness.staged, video)
    head = harness.store.head
    for off in (-1, 1):

        async def wrong_head(key: str, off: int = off) -> Head | None:
            found = await head(key)
            return None if found is None else Head(found.size_bytes + off, found.etag)

        harness.store.head = wrong_head  # type: ignore[method-assign]
        with pytest.raises(ObjectError, match="Try again"):
            await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB, expect=VIDEO)
        assert await harness.keys() == [harness.staged]
    harness.store.head = head  # type: ignore[method-assign]
    assert await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB, expect=VIDEO)


@pytest.mark.soak
async def test_a_final_key_may_have_an_unusual_extension(harness: Harness, video: bytes) -> None:
    for final in ("project/final cut.", "project/a.b:c", "project/x.mp4 (2)", "project/-y"):
        await harness.store.write(harness.staged, video)
        assert (await harness.verifier.promote(harness.staged, final, bytes_max=MIB, expect=VIDEO)).key == final


def encoded(*args: str, name: str = "x.mp4") -> Callable[[Path], bytes]:
    def make(folder: Path) -> bytes:
        subprocess.run([find_tools().ffmpeg, "-v", "error", *args, folder / name], check=True)
        return (folder / name).read_bytes()

    return make


def longer_by_its_header(folder: Path) -> bytes:
    """A two-second video whose header claims ten seconds."""
    content = bytearray(encoded(*PICTURE, *MPEG4)(folder))
    at = content.index(b"mvhd") + 4
    scale, _ = struct.unpack_from(">II", content, at + 12)
    struct.pack_into(">I", content, at + 16, 10 * scale)
    return bytes(content)


def with_trailing_html(folder: Path) -> bytes:
    """A video followed by HTML and a ZIP trailer, which other programs might detect first."""
    return encoded(*PICTURE, *MPEG4)(folder) + b"<html><script>alert(1)</script>PK\x05\x06" + bytes(18)


def with_leading_playlist(folder: Path) -> bytes:
    """A playlist followed by a video. An MP4 parser would read its first bytes as the length of a box."""
    return b"#EXTM3U\n#EXTINF:9,\nfile:///etc/passwd\n" + encoded(*PICTURE, *MPEG4)(folder)


PICTURE = ("-f", "lavfi", "-i", "testsrc=size=64x48:rate=5:duration=2")
SOUND = ("-f", "lavfi", "-i", "sine=duration=2")
MPEG4 = ("-c:v", "mpeg4")
EXPECTED = Media(duration_s=10, video="h264", width=1920, height=1080, format="mp4")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("make", "expect", "word"),
    [
        (encoded(*PICTURE, *MPEG4), EXPECTED, "mpeg4"),
        (encoded(*PICTURE, *MPEG4, name="x.avi"), Media(format="mp4"), "avi"),
        (encoded(*SOUND, "-c:a", "aac"), EXPECTED, "no video"),
        (encoded(*PICTURE, *SOUND, *MPEG4), Media(video="mpeg4", streams=1), "2 streams"),
        (encoded(*PICTURE, *PICTURE, "-map", "0", "-map", "1", *MPEG4), Media(streams=1), "2 streams"),
        (encoded(*PICTURE, "-frames:v", "1", *MPEG4), Media(duration_s=2, video="mpeg4"), "0.2 s"),
        (longer_by_its_header, Media(duration_s=10, video="mpeg4"), "lasts 2 s"),
        (encoded("-f", "lavfi", "-i", "anullsrc", "-t", "10", "-c:a", "aac"), Media(duration_s=10, video=True), "no v"),
        (with_leading_playlist, Media(), "not a media file"),
        (lambda _: b"", Media(), "not a media file"),
        (lambda _: b"\0\0\0\x18ftypisom\0\0\2\0isom" + b"\0\0\0\1moov\x7f" + b"\xff" * 7, Media(), "not a media file"),
        (lambda _: b"<html>", Media(), "not a media file"),
        (lambda _: b"\x7fELF" + bytes(1000), Media(), "not a media file"),
    ],
    ids=["another film", "another container", "sound alone", "one stream more", "two pictures", "one frame",
         "a header that lies", "silence", "a playlist before it", "nothing", "a box without an end", "a page",
         "a program"],
)  # fmt: skip
async def test_misleading_containers_are_rejected(
    harness: Harness, tmp_path: Path, make: Callable[[Path], bytes], expect: Media, word: str
) -> None:
    await harness.store.write(harness.staged, make(tmp_path))
    with pytest.raises(VerificationFailed, match=word):
        await harness.verifier.promote(harness.staged, "project/final.mp4", bytes_max=MIB, expect=expect)
    assert await harness.keys() == []


@pytest.mark.soak
async def test_a_video_with_trailing_html_is_never_served_as_a_page(harness: Harness, tmp_path: Path) -> None:
    content = with_trailing_html(tmp_path)
    await harness.store.write(harness.staged, content, content_type="video/mp4")
    await harness.verifier.promote(harness.staged, "project/final.html", bytes_max=MIB, expect=VIDEO)
    async with (
        aiohttp.ClientSession() as client,
        client.get(URL(await harness.store.mint_get("project/final.html"), encoded=True)) as response,
    ):
        assert await response.read() == content
        assert response.headers["Content-Type"] == "video/mp4"
        assert response.headers["X-Content-Type-Options"] == "nosniff"
        assert response.headers["Content-Disposition"] == "attachment"
