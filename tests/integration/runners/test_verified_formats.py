"""The verifier identifies an output as ffprobe does, also if its first bytes suggest another format."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from uuid import uuid4

import pytest

from rota.errors import VerificationFailed
from rota.objects.keys import staging_key
from rota.runners.client.io.verifier import Verifier
from rota.runners.media.expectation import Media
from rota.runners.media.io.inspection import find_mismatch
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.sandbox_probe import detect_sandbox
from rota.runners.media.io.tools import find_tools
from tests.integration.object_servers import folder_store
from tests.runners.ordinary_files import make_files

Promote = Callable[[str, bytes, Media], Awaitable[int]]


@pytest.fixture
async def tools() -> AsyncIterator[ToolRunner]:
    found = find_tools()
    runner = ToolRunner(found, await asyncio.to_thread(detect_sandbox, found.ffprobe))
    yield runner
    await runner.close()


@pytest.fixture
async def promote(tmp_path: Path, tools: ToolRunner) -> AsyncIterator[Promote]:
    async with folder_store(tmp_path / "store") as store:

        async def staged_and_promoted(name: str, content: bytes, expect: Media) -> int:
            staged = staging_key(uuid4(), 0)
            await store.write(staged, content)
            return (await Verifier(store, tools).promote(staged, name, bytes_max=1 << 24, expect=expect)).size_bytes

        yield staged_and_promoted


@pytest.mark.soak
async def test_ordinary_files_meet_their_expectations(promote: Promote, tmp_path: Path) -> None:
    folder = tmp_path / "files"
    folder.mkdir()
    await asyncio.to_thread(make_files, find_tools().ffmpeg, folder)
    for name, expect in [
        ("animated.png", Media(format="apng", video="apng", width=8)),
        ("animated.png", Media(format="png_pipe")),
        ("cover.flac", Media(format="flac", audio="flac", duration_s=0.4)),
        ("gain-map.jpg", Media(format="image2", video="mjpeg", width=320, height=240)),
        ("gain-map.jpg", Media(format="jpeg_pipe")),
        ("small.jpg", Media(format="image2", width=16)),
        ("a.tga", Media(video="targa", width=64)),
    ]:
        content = (folder / name).read_bytes()
        assert await promote(name, content, expect) == len(content)


@pytest.mark.matrix
@pytest.mark.parametrize("name", ["a.jpg", "a.png", "a.tga"])
async def test_the_name_of_an_image_does_not_make_any_bytes_an_image(promote: Promote, name: str) -> None:
    with pytest.raises(VerificationFailed, match="not a media file"):
        await promote(name, b"These are words and no picture.\n" * 20, Media(video=True))


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [("a.nfo", "Some notes.\n" * 100, "its format, tty, is not allowed"), ("a.mp4", "#EXTM3U\n", "an HLS playlist")],
    ids=["text", "playlist"],
)
async def test_a_format_that_is_not_allowed_is_named(
    tools: ToolRunner, tmp_path: Path, name: str, text: str, reason: str
) -> None:
    (tmp_path / name).write_text(text)
    assert reason in await find_mismatch(tools, tmp_path / name, Media())
