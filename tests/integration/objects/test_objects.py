"""One test suite for both object stores: the served folder and an S3-compatible server."""

import asyncio
import contextlib
import io
import os
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from uuid import uuid4

import aiohttp
import pytest
from starlette.applications import Starlette
from starlette.routing import Mount
from yarl import URL

from rota.errors import ObjectError, ObjectExists, ObjectNotFound
from rota.objects.credentials import Credentials
from rota.objects.io.folder import FolderStore
from rota.objects.io.folder_server import FolderServer
from rota.objects.io.s3 import S3ObjectStore
from rota.objects.io.s3_client import S3Settings
from rota.objects.store import ObjectStore
from tests.integration.object_servers import S3Server, folder_store, raw_server, served, small_disk

pytestmark = pytest.mark.ci


@pytest.fixture(params=["folder", "s3"])
async def store(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[ObjectStore]:
    if request.param == "folder":
        async with folder_store(tmp_path / "store") as folder:
            yield folder
    else:
        s3 = S3ObjectStore(request.getfixturevalue("s3_server").settings)
        yield s3
        await s3.close()


@pytest.fixture
async def client() -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(skip_auto_headers=["Content-Type"]) as session:
        yield session


async def status(
    client: aiohttp.ClientSession, method: str, url: str, *, data: bytes = b"", content_type: str = ""
) -> int:
    headers = {"Content-Type": content_type} if content_type else {}
    async with client.request(method, URL(url, encoded=True), data=data or None, headers=headers) as answer:
        await answer.read()
        return answer.status


async def content(store: ObjectStore, key: str) -> bytes:
    return b"".join([chunk async for chunk in store.read(key)])


def below(store: ObjectStore, name: str, child: str) -> str:
    """A key below another object's key. SeaweedFS 4.18 hides an object that has keys below it, so it gets a sibling."""
    return f"{name}/{child}" if isinstance(store, FolderStore) else f"{name}-/{child}"


async def test_long_keys_round_trip(store: ObjectStore, client: aiohttp.ClientSession) -> None:
    """A CJK character takes nine characters when percent-encoded, so thirty of them exceed a file name's limit."""
    prefix = f"project-{uuid4()}"
    keys = sorted(
        f"{prefix}/{name}"
        for name in ("動" * 60 + ".mp4", "動" * 60 + "/a", "a" * 240 + ".", "a" * 240, below(store, "a" * 240, "..b"))
    )
    for key in keys:
        url = await store.mint_put(key, content_type="video/mp4")
        assert await status(client, "PUT", url, data=key.encode(), content_type="video/mp4") == 200
    assert [key async for key in store.keys(f"{prefix}/")] == keys
    for key in keys:
        assert await content(store, key) == key.encode()
        head = await store.head(key)
        assert head is not None and head.content_type == "video/mp4"


async def chunks() -> AsyncIterator[bytes]:
    for _ in range(3):
        yield b"x" * 100_000


async def test_an_object_is_written_read_copied_listed_and_deleted(store: ObjectStore) -> None:
    prefix, second = f"project-{uuid4()}", below(store, "a", "b")
    for name in ("a", second, "ü ~+'(1)&?.mp4"):
        await store.write(f"{prefix}/{name}", name.encode(), content_type="video/mp4")
    await store.write(f"{prefix}/large", chunks())
    head = await store.head(f"{prefix}/a")
    assert head is not None and (head.size_bytes, head.content_type) == (1, "video/mp4") and head.etag
    assert [key async for key in store.keys(f"{prefix}/")] == sorted(
        f"{prefix}/{name}" for name in ("a", second, "ü ~+'(1)&?.mp4", "large")
    )
    assert [key async for key in store.keys(f"{prefix}/a")] == [f"{prefix}/a", f"{prefix}/{second}"]
    assert await content(store, f"{prefix}/large") == b"x" * 300_000
    await store.copy(f"{prefix}/{second}", f"{prefix}/a")
    assert await content(store, f"{prefix}/a") == second.encode()
    copied = await store.head(f"{prefix}/a")
    assert copied is not None and copied.etag != head.etag
    await store.delete(f"{prefix}/a")
    await store.delete(f"{prefix}/a")
    assert await store.head(f"{prefix}/a") is None
    assert await content(store, f"{prefix}/{second}") == second.encode()


async def test_missing_objects_and_invalid_keys_are_reported(store: ObjectStore) -> None:
    assert await store.head("absent/x") is None
    with pytest.raises(ObjectNotFound):
        await content(store, "absent/x")
    with pytest.raises(ObjectNotFound):
        await store.copy("absent/x", "absent/y")
    with pytest.raises(ObjectError):
        await store.write("../outside", b"x")


async def test_an_interrupted_write_keeps_the_previous_content(store: ObjectStore) -> None:
    async def broken() -> AsyncIterator[bytes]:
        yield b"half"
        raise RuntimeError("the source broke")

    await store.write("broken/x", b"before")
    with pytest.raises((RuntimeError, ObjectError)):
        await store.write("broken/x", broken())
    assert await content(store, "broken/x") == b"before"


async def test_a_write_can_refuse_to_replace_an_object(store: ObjectStore) -> None:
    await store.write("once/x", b"first", replace=False)
    with pytest.raises(ObjectExists):
        await store.write("once/x", b"second", replace=False)
    assert [chunk async for chunk in store.read("once/x")] == [b"first"]


async def test_a_url_is_valid_for_one_object_and_one_method(store: ObjectStore, client: aiohttp.ClientSession) -> None:
    await store.write("one/in.mp4", b"film")
    get, put = await store.mint_get("one/in.mp4"), await store.mint_put("one/out.mp4", content_type="video/mp4")
    async with client.get(URL(get, encoded=True)) as answer:
        assert (answer.status, await answer.read()) == (200, b"film")
        assert answer.headers["Content-Length"] == "4"
    assert await status(client, "PUT", get, data=b"x") == 403
    assert await status(client, "DELETE", get) in (403, 405)
    assert await status(client, "GET", get.replace("in.mp4", "out.mp4")) == 403
    assert await status(client, "GET", get.partition("?")[0]) == 403
    assert await status(client, "GET", put) == 403
    assert await status(client, "PUT", put.replace("out.mp4", "in.mp4"), data=b"x", content_type="video/mp4") == 403
    assert await status(client, "PUT", put, data=b"cut", content_type="video/mp4") == 200
    assert await content(store, "one/out.mp4") == b"cut"
    assert await content(store, "one/in.mp4") == b"film"


async def test_the_content_type_is_part_of_the_signature(store: ObjectStore, client: aiohttp.ClientSession) -> None:
    put = await store.mint_put("typed/x", content_type="video/mp4")
    for other in ("video/webm", "", "video/mp4; charset=utf-8"):
        assert await status(client, "PUT", put, data=b"x", content_type=other) == 403, other
    assert await store.head("typed/x") is None
    assert await status(client, "PUT", put, data=b"x", content_type="video/mp4") == 200


async def test_an_expired_url_is_rejected(store: ObjectStore, client: aiohttp.ClientSession) -> None:
    await store.write("over/x", b"x")
    get, put = await store.mint_get("over/x", expires_s=1), await store.mint_put("over/y", expires_s=1)
    until = time.time() + 2.1
    while time.time() < until:  # the S3 server uses the real clock
        await asyncio.sleep(0.1)
    assert await status(client, "GET", get) == 403
    assert await status(client, "PUT", put, data=b"x", content_type="application/octet-stream") == 403


async def test_expiry_is_checked_when_a_request_starts_and_uses_the_urls_own_lifetime(
    tmp_path: Path, client: aiohttp.ClientSession
) -> None:
    now = 1_000_000.0
    async with folder_store(tmp_path / "store", clock=lambda: now) as store:
        await store.write("expiry/x", b"x" * 3_000_000)
        url, week = await store.mint_get("expiry/x"), await store.mint_get("expiry/x", expires_s=7 * 24 * 3600)
        now += 14 * 60 + 59
        async with client.get(URL(url, encoded=True)) as answer:
            now += 10 * 60
            assert answer.status == 200 and len(await answer.read()) == 3_000_000
        assert await status(client, "GET", url) == 403
        assert await status(client, "GET", week) == 200


@pytest.mark.parametrize("expires_s", [0, -1, 604_801])
async def test_a_urls_lifetime_must_be_between_a_second_and_a_week(store: ObjectStore, expires_s: int) -> None:
    for mint in (store.mint_get, store.mint_put):
        with pytest.raises(ObjectError, match="1 to 604,800 seconds"):
            await mint("x", expires_s=expires_s)
    assert "604800" in await store.mint_get("x", expires_s=604_800)


async def test_a_stalled_upload_is_aborted(tmp_path: Path) -> None:
    app = Starlette()
    async with served(app) as address:
        store = FolderStore(tmp_path / "store", base_url=f"{address}/objects")
        app.routes.append(Mount("/objects", FolderServer(store, stall_s=0.2).app()))
        url = URL(await store.mint_put("still/x"), encoded=True)
        reader, writer = await asyncio.open_connection("127.0.0.1", url.port)
        writer.write(
            f"PUT {url.raw_path_qs} HTTP/1.1\r\nHost: x\r\nContent-Type: application/octet-stream\r\n"
            "Content-Length: 900\r\n\r\nhalf".encode()
        )
        async with asyncio.timeout(30):
            answer = await reader.readuntil(b"</Error>")
        writer.close()
        assert b" 408 " in answer and b"RequestTimeout" in answer
        assert await store.head("still/x") is None and not list((tmp_path / "store" / "incoming").iterdir())


@pytest.mark.parametrize(("ahead_s", "code"), [(2, None), (300, None), (1200, "RequestTimeTooSkewed")])
async def test_a_signers_clock_may_be_up_to_15_minutes_ahead(
    tmp_path: Path, client: aiohttp.ClientSession, ahead_s: int, code: str | None
) -> None:
    now = 1_000_000.0
    async with folder_store(tmp_path / "store", clock=lambda: now) as store:
        await store.write("skew/x", b"x")
        now += ahead_s
        url = await store.mint_get("skew/x")
        now -= ahead_s
        async with client.get(URL(url, encoded=True)) as answer:
            text = await answer.text()
        assert answer.status == (200 if code is None else 403)
        assert code is None or (code in text and "clock" in text)


DATED = b'Last-Modified: Mon, 30 Nov 2026 21:00:00 GMT\r\nETag: "x"\r\n'


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (b"HTTP/1.1 403 No\r\nContent-Length: 40\r\n\r\n<Error><Code>AccessDenied</Code></Error>", "403"),
        (b"this is no HTTP\r\n\r\n", "not valid HTTP"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n" + DATED + b"\r\nabc", ""),
    ],
    ids=["403", "no HTTP", "short"],
)  # fmt: skip
async def test_s3_errors_contain_no_secrets(answer: bytes, expected: str) -> None:
    async def respond(head: bytes, _reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"".join(answer.partition(b"\r\n\r\n")[:2]) if head.startswith(b"HEAD") else answer)

    async with raw_server(respond) as address:
        store = S3ObjectStore(
            S3Settings(
                endpoint=address, bucket="media", credentials=Credentials("k", "s3cret-canary", "canary"), retry_s=0
            )
        )
        for work in (content(store, "x"), store.copy("x", "y"), store.delete("x"), store.write("x", b"x")):
            with pytest.raises(ObjectError, match="cannot be used") as failed:
                await work
            assert expected in str(failed.value)
            assert "canary" not in str(failed.value) and "X-Amz" not in str(failed.value)
        await store.close()


async def test_urls_use_the_public_endpoint(s3_server: S3Server, client: aiohttp.ClientSession) -> None:
    inner = s3_server.settings
    outer = inner.endpoint.replace("127.0.0.1", "localhost")
    store = S3ObjectStore(replace(inner, public_endpoint=outer))
    put, get = await store.mint_put("public/x"), await store.mint_get("public/x")
    assert put.startswith(outer) and get.startswith(outer)
    assert await status(client, "PUT", put, data=b"x", content_type="application/octet-stream") == 200
    assert await status(client, "GET", get) == 200
    assert "fixture-secret" not in repr(inner)


async def test_an_upload_needs_a_length_is_limited_and_is_atomic(tmp_path: Path, client: aiohttp.ClientSession) -> None:
    async with folder_store(tmp_path / "store", upload_bytes_max=1000) as store:
        put = await store.mint_put("bound/x")
        url, content_type = URL(put, encoded=True), {"Content-Type": "application/octet-stream"}
        async with client.put(url, data=chunks(), headers=content_type) as answer:
            assert answer.status == 411
        assert await status(client, "PUT", put, data=b"x" * 1001, content_type=content_type["Content-Type"]) == 413
        reader, writer = await asyncio.open_connection("127.0.0.1", url.port)
        writer.write(
            f"PUT {url.raw_path_qs} HTTP/1.1\r\nHost: x\r\nContent-Type: {content_type['Content-Type']}\r\n"
            "Content-Length: 900\r\n\r\nhalf".encode()
        )
        await writer.drain()
        writer.write_eof()
        await reader.read()
        writer.close()
        assert await store.head("bound/x") is None
        for _ in range(300):
            if not list((tmp_path / "store" / "incoming").iterdir()):
                break
            await asyncio.sleep(0.1)
        assert not list((tmp_path / "store" / "incoming").iterdir())


async def test_stores_on_the_same_folder_share_the_signing_key(tmp_path: Path) -> None:
    async with folder_store(tmp_path / "store") as one, folder_store(tmp_path / "store") as other:
        assert one.secret == other.secret and len(one.secret) == 32
        assert (tmp_path / "store" / "secret").stat().st_mode & 0o077 == 0


async def test_a_full_disk_is_reported_and_existing_objects_survive(
    tmp_path: Path, client: aiohttp.ClientSession
) -> None:
    """The upload gets status 507 with an S3-style error, and no partial object is left."""
    with small_disk(tmp_path / "disk") as disk:
        async with folder_store(disk / "store") as store:
            put = await store.mint_put("full/x", content_type="video/mp4")
            assert await status(client, "PUT", put, data=b"x" * 1000, content_type="video/mp4") == 200
            async with client.put(
                URL(put, encoded=True), data=io.BytesIO(b"x" * 5_000_000), headers={"Content-Type": "video/mp4"}
            ) as answer:
                assert (answer.status, "InsufficientStorage" in await answer.text()) == (507, True)
            with pytest.raises(ObjectError, match="No space left"), (disk / "rest").open("wb", buffering=0) as file:
                with contextlib.suppress(OSError):
                    while file.write(b"x" * 4096):
                        pass
                await store.write("full/y", b"small")
            with pytest.raises(ObjectError):
                await store.copy("full/x", "full/z")
            assert [key async for key in store.keys("full/")] == ["full/x"]
            assert await content(store, "full/x") == b"x" * 1000
            assert not list((disk / "store" / "incoming").iterdir())
            (disk / "rest").unlink()
            assert await status(client, "PUT", put, data=b"y", content_type="video/mp4") == 200


async def test_abandoned_uploads_are_deleted_after_a_day(tmp_path: Path) -> None:
    now = time.time()
    async with folder_store(tmp_path / "store") as store:
        incoming = tmp_path / "store" / "incoming"
        for name, age_s in (("old", 90_000), ("new", 3600)):
            (incoming / name).write_bytes(b"half")
            os.utime(incoming / name, (now - age_s, now - age_s))
        for key in ("x", "runner-staging/1/0", "runner-verifying/1/0", "runner-stagings/x"):
            await store.write(key, b"x")
        for path in (tmp_path / "store" / "objects").rglob("*"):
            os.utime(path, (now - 90_000, now - 90_000))
        await store.write("runner-staging/1/1", b"x")
    async with folder_store(tmp_path / "store") as store:
        assert [path.name for path in incoming.iterdir()] == ["new"]
        assert [key async for key in store.keys("")] == ["runner-staging/1/1", "runner-stagings/x", "x"]
