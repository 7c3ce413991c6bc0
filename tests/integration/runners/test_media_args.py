"""Media ops with invalid arguments, paths and files: each fails immediately with an error code.

ffmpeg command lines are tested separately, in `tests/runners`.
"""

import asyncio
import hashlib
import math
import os
import socket
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from rota.objects.io.folder import FolderStore
from rota.runners import ops
from rota.runners.agent.io.sessions.disk import used_bytes
from rota.runners.agent.io.sessions.media import MediaLimits
from rota.runners.codes import OpCode
from rota.runners.messages import OpError
from tests.integration.object_servers import folder_store, raw_server
from tests.integration.runners.test_media_stores import LIMIT_S, MIB, Harness, make_harness

VALID_ARGS: dict[str, dict[str, Any]] = {
    "stage": {"url": "http://127.0.0.1:1/", "path": "a", "maxBytes": 10, "sha256": "0" * 64},
    "read": {"path": "real", "maxBytes": 10},
    "publish": {"path": "real", "putUrl": "http://127.0.0.1:1/", "maxBytes": 10, "contentType": "a/b"},
    "stat": {"path": "real"},
    "ffmpeg": {"argv": ["-i", "real"], "timeoutSec": 5},
    "ffprobe": {"argv": ["-i", "real"], "timeoutSec": 5},
}
NUMBERS: list[Any] = [None, True, "5", "", [], {}, -1, -(2**63), 2**63, 2**64, 10**400, 1.5, 5.0, math.nan, math.inf]
TEXTS: list[Any] = [None, True, 5, 1.5, [], {}, ["a"], "", "a" * 20_000]
LISTS: list[Any] = [None, True, 5, "-i", {}, [1], [None], [["-i"]], ["a" * 100_001], ["-i"] * 10_001]


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[Harness]:
    folder = tmp_path / "session"
    folder.mkdir()
    (folder / "real").write_bytes(b"real")
    async with make_harness(folder) as made:
        yield made


@pytest.fixture
async def store(tmp_path: Path) -> AsyncIterator[FolderStore]:
    async with folder_store(tmp_path / "store") as made:
        yield made


async def test_arguments_of_the_wrong_type_are_invalid_args(harness: Harness) -> None:
    wrong = {"maxBytes": NUMBERS, "timeoutSec": NUMBERS, "argv": LISTS}
    for op, good in VALID_ARGS.items():
        for name in good:
            for value in wrong.get(name, TEXTS):
                if (value is None and name == "sha256") or (value == "" and name == "contentType"):
                    continue  # these may be null or empty
                result = await harness.run_op(op, **(good | {name: value}))
                assert isinstance(result, OpError) and result.code == OpCode.INVALID_ARGS, (op, name, value, result)
                assert not result.retryable
            missing = await harness.run_op(op, **{key: value for key, value in good.items() if key != name})
            assert name == "sha256" or (isinstance(missing, OpError) and missing.code == OpCode.INVALID_ARGS)
    assert isinstance(await harness.run_op("stat", path="real", later={"more": [1]}), ops.StatResult)


@pytest.mark.parametrize(
    "op", ["", "exec", "deletePath", "hydrate", "STAGE", "stage ", "close\0", "__init__", "x" * 9999]
)
async def test_unknown_ops_are_unsupported(harness: Harness, op: str) -> None:
    result = await harness.run_op(op, path="real")
    assert isinstance(result, OpError) and result.code == OpCode.UNSUPPORTED_OP
    assert result.message.isprintable() and len(result.message) < 300


INVALID_PATHS = [
    ".", "..", "./", "/", "/etc/passwd", "../secret", "a/../../secret", "real/..", "real/../../secret", "a\0b", "a\nb",
    "~", "~/x", "$HOME/x", "%2e%2e/secret", "C:x", "file:real", "\\\\host\\x", "..\\secret", "\u2024\u2024/secret",
    "\uff0e\uff0e\uff0fsecret", "a\u2215b", "\ud800", "\u202egpj.x",
    ".. /x", "a./b", "x...", "x ", "dir/ /f",  # Windows strips trailing dots and spaces
    "NUL", "nul.txt", "COM1.log", "COM\u00b9", "aux.c", "CONIN$", "a/prn/b", "LPT9",  # Windows device names
    "a" * 256, "\u00e9" * 128, "a/" * 600 + "b", "a" * 1025,
]  # fmt: skip


@pytest.mark.parametrize("name", INVALID_PATHS, ids=ascii)
async def test_every_op_rejects_invalid_paths(harness: Harness, name: str, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("not yours")
    for op in ("stage", "read", "publish", "stat"):
        result = await harness.run_op(op, **(VALID_ARGS[op] | {"path": name}))
        assert isinstance(result, OpError) and result.code == OpCode.INVALID_PATH, (op, result)
        assert "not yours" not in result.message and str(tmp_path) not in result.message
    assert harness.files() == [str(tmp_path / "session" / "real")]


@pytest.mark.parametrize(
    "name",
    [
        "prefix.NUL.json",
        "console.txt",
        "nullable.ts",
        "..x",
        "a b/\u6620\u753b.mp4",
        "./-i",
        "a" * 255,
        "d/" * 500 + "f",
    ],
    ids=lambda name: name[:20],
)
async def test_unusual_but_valid_paths_are_accepted(harness: Harness, store: FolderStore, name: str) -> None:
    await store.write("x", b"content")
    staged = await harness.run_op("stage", url=await store.mint_get("x"), path=name, maxBytes=100)
    assert isinstance(staged, ops.TransferResult), staged
    assert await harness.run_op("read", path=name, maxBytes=100) == ops.ReadResult(
        content="content", encoding="utf8", bytes=7
    )


async def test_a_decomposed_name_is_kept(harness: Harness, store: FolderStore) -> None:
    await store.write("x", b"content")
    url = await store.mint_get("x")
    assert isinstance(await harness.run_op("stage", url=url, path="cafe\u0301", maxBytes=100), ops.TransferResult)
    assert await harness.run_op("stat", path="cafe\u0301") == ops.StatResult(exists=True, bytes=7)
    assert sorted(os.listdir(harness.folder)) == ["cafe\u0301", "real"]


async def test_links_and_special_files_are_never_followed_or_opened(
    harness: Harness, store: FolderStore, tmp_path: Path
) -> None:
    folder, secret = harness.folder, tmp_path / "secret"
    secret.write_text("not yours")
    (folder / "link").symlink_to(secret)
    (folder / "link2").symlink_to("link")
    (folder / "inside").symlink_to("real")
    (folder / "up").symlink_to("..")
    (folder / "loop").symlink_to("loop")
    (folder / "null").symlink_to("/dev/zero")
    (folder / "fd").symlink_to("/proc/self/fd/0")
    os.link(secret, folder / "hard")
    os.link(folder / "real", folder / "twice")
    os.mkfifo(folder / "fifo")
    (folder / "folder").mkdir()
    here = os.open(folder, os.O_RDONLY)
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(f"/proc/self/fd/{here}/socket")
        os.close(here)
        put = await store.mint_put("runner-staging/1/1", content_type="a/b")
        names = (
            "link", "link2", "inside", "up/secret", "up/session/real", "loop", "null", "fd", "hard", "twice", "real",
            "fifo", "folder", "socket", "real/x", "absent", "absent/x",
        )  # fmt: skip
        async with asyncio.timeout(LIMIT_S):
            for name in names:
                for op in ("read", "publish"):
                    result = await harness.run_op(
                        op, **(VALID_ARGS[op] | {"path": name} | ({"putUrl": put} if op == "publish" else {}))
                    )
                    assert isinstance(result, OpError) and result.code == OpCode.INVALID_PATH, (name, result)
                if name not in ("hard", "twice", "real", "absent", "absent/x"):
                    result = await harness.run_op("stat", path=name)
                    assert isinstance(result, OpError) and result.code == OpCode.INVALID_PATH, (name, result)
            # Staging replaces the directory entry, and never writes through a link.
            await store.write("x", b"content")
            for name in ("link", "inside", "hard", "fifo", "socket", "loop", "null"):
                result = await harness.run_op("stage", url=await store.mint_get("x"), path=name, maxBytes=100)
                assert isinstance(result, ops.TransferResult), (name, result)
                assert (folder / name).read_bytes() == b"content" and not (folder / name).is_symlink()
    assert secret.read_text() == "not yours"
    assert (folder / "real").read_bytes() == b"real"
    assert await store.head("runner-staging/1/1") is None


async def test_the_quota_counts_directory_entries(harness: Harness, store: FolderStore) -> None:
    harness.session._limits = MediaLimits(output_bytes_max=MIB, session_bytes_max=MIB // 4)
    await store.write("empty", b"")
    url = await store.mint_get("empty")
    results = [await harness.run_op("stage", url=url, path=f"d/{number}", maxBytes=0) for number in range(70)]
    codes = [result.code for result in results if isinstance(result, OpError)]
    assert 0 < len(codes) < 20 and set(codes) == {OpCode.DISK_FULL}, codes
    assert len(os.listdir(harness.folder / "d")) == 70 - len(codes)


async def test_a_sparse_file_uses_little_quota_and_is_too_large_to_read_or_publish(harness: Harness) -> None:
    with (harness.folder / "sparse").open("wb") as file:
        file.truncate(1 << 40)
    assert await harness.run_op("stat", path="sparse") == ops.StatResult(exists=True, bytes=1 << 40)
    read = await harness.run_op("read", path="sparse", maxBytes=4 * MIB)
    publish = await harness.run_op("publish", **(VALID_ARGS["publish"] | {"path": "sparse", "maxBytes": 1 << 50}))
    for result, code in ((read, OpCode.FILE_TOO_LARGE), (publish, OpCode.OUTPUT_TOO_LARGE)):
        assert isinstance(result, OpError) and result.code == code
    assert used_bytes(harness.folder) < MIB


def grown(path: Path) -> None:
    with path.open("ab") as file:
        file.write(b"more" * MIB)


def replaced(path: Path) -> None:
    (path.parent / "other").write_bytes(b"o" * path.stat().st_size)
    (path.parent / "other").rename(path)


def deleted(path: Path) -> None:
    path.unlink()


def shortened(path: Path) -> None:
    os.truncate(path, 2 * MIB)


@pytest.mark.parametrize("change", [grown, replaced, deleted, shortened], ids=lambda change: change.__name__)
async def test_publish_reports_what_it_uploaded_when_the_file_changes(
    harness: Harness, change: Callable[[Path], None]
) -> None:
    content = os.urandom(8 * MIB)
    (harness.folder / "film").write_bytes(content)
    received = bytearray()

    async def receive(head: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0])
        received.extend(await reader.readexactly(MIB))
        change(harness.folder / "film")
        while len(received) < length and (chunk := await reader.read(MIB)):
            received.extend(chunk)
        if len(received) == length:
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    async with raw_server(receive) as address:
        result = await harness.publish(address)
    if change is shortened:
        assert isinstance(result, OpError) and result.code == OpCode.PUBLISH_FAILED and result.retryable, result
    else:
        assert result == ops.TransferResult(bytes=8 * MIB, sha256=hashlib.sha256(content).hexdigest())
        assert received == content
