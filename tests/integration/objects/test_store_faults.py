"""An S3 store that fails, lags or reports false successes: nothing is lost, and the runner is not blamed."""

import asyncio
import hashlib
import os
from collections import Counter
from pathlib import Path
from uuid import uuid4

import pytest
from aiohttp import web

from rota.errors import ObjectError, VerificationFailed
from rota.objects.io import cleanup, s3_upload
from rota.objects.io.cleanup import Cleanup
from rota.objects.keys import staging_key
from rota.runners.client.io.verifier import Verifier
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.tools import Tools
from rota.runners.media.sandbox import Sandbox
from tests.integration.objects.faulty_proxy import copies_to, error, proxy_to

pytestmark = pytest.mark.ci

NEW, OLD = b"the new output", b"the old output"
MIB = 1024 * 1024
COPIED = f'<CopyObjectResult><ETag>"{hashlib.md5(NEW).hexdigest()}"</ETag></CopyObjectResult>'


@pytest.fixture
async def proxy(s3_server):
    async with proxy_to(s3_server.settings) as made:
        yield made


class Delivery:
    """A staged output, and an older object of the same size at its final key."""

    def __init__(self, proxy):
        self.proxy, self.job = proxy, uuid4()
        self.staged, self.final = staging_key(self.job, 0), f"{proxy.prefix}/final"
        self.cleanup = Cleanup(proxy.store)

    async def promote(self, *, visible_s=0.1, claimed=NEW):
        unused = ToolRunner(Tools(ffmpeg=Path("/absent"), ffprobe=Path("/absent")), Sandbox("", ""))
        verifier = Verifier(self.proxy.store, unused, cleanup=self.cleanup, visible_s=visible_s)
        return await verifier.promote(
            self.staged, self.final, bytes_max=MIB, sha256_hint=hashlib.sha256(claimed).hexdigest()
        )

    async def leftovers(self):
        return [key for key in await self.proxy.keys("runner-") if str(self.job) in key]


@pytest.fixture
async def delivery(proxy):
    made = Delivery(proxy)
    await proxy.direct.write(made.staged, NEW)
    await proxy.direct.write(made.final, OLD)
    yield made
    await made.cleanup.close()


FALSE_SUCCESSES = {
    "error body": lambda: error("ServiceUnavailable", 200),
    "no body": web.Response,
    "only whitespace": lambda: web.Response(text="   "),
    "a page": lambda: web.Response(text="<html>Sign in</html>"),
    "a result without a copy": lambda: web.Response(text=COPIED),
}


@pytest.mark.parametrize("target", ["runner-verifying", "final"])
@pytest.mark.parametrize("response", FALSE_SUCCESSES.values(), ids=FALSE_SUCCESSES)
async def test_a_copy_that_only_looks_successful_loses_nothing(proxy, delivery, target, response):
    async def fault(request):
        return response() if copies_to(request, target) else None

    proxy.fault = fault
    with pytest.raises(ObjectError):
        await delivery.promote()
    assert (await proxy.content(delivery.staged), await proxy.content(delivery.final)) == (NEW, OLD)
    proxy.fault = None
    await delivery.promote(visible_s=30)
    assert await proxy.content(delivery.final) == NEW


async def test_an_etag_that_never_changes_confirms_nothing(proxy, delivery):
    async def fault(request):
        response = web.Response(text=COPIED) if copies_to(request, "final") else await proxy.forward(request)
        response.headers["ETag"] = '"same"'
        return response

    proxy.fault = fault
    with pytest.raises(ObjectError, match="other content"):
        await delivery.promote()


async def test_copies_with_new_etags_are_confirmed_by_their_content(proxy, delivery):
    async def fault(request):
        response = await proxy.forward(request)
        response.headers["ETag"] = f'"{request.path}"'
        return response

    proxy.fault = fault
    await delivery.promote()
    assert await proxy.content(delivery.final) == NEW and await delivery.leftovers() == []


@pytest.mark.parametrize("target", ["runner-verifying", "final"])
@pytest.mark.parametrize("damaged", [NEW[:-1], NEW.upper(), NEW * MIB], ids=["short", "altered", "too large"])
async def test_a_damaged_copy_is_the_fault_of_the_store(proxy, delivery, target, damaged):
    async def fault(request):
        if copies_to(request, target):
            await proxy.direct.write(request.path.removeprefix("/media/"), damaged[: MIB + 1])
            return web.Response(text=COPIED)

    proxy.fault = fault
    with pytest.raises(ObjectError):
        await delivery.promote()
    assert await proxy.content(delivery.staged) == NEW


async def test_a_request_that_fails_once_is_repeated(proxy, delivery):
    seen = Counter()

    async def fault(request):
        seen[request.method, request.path] += 1
        if seen[request.method, request.path] == 1:
            return error("InternalError", 200 if request.method == "PUT" else 503)

    proxy.fault = fault
    await delivery.promote()
    assert await proxy.content(delivery.final) == NEW and await delivery.leftovers() == []


async def test_objects_that_appear_late_are_awaited(proxy, delivery):
    seen = Counter()

    async def fault(request):
        seen[request.method, request.path] += 1
        if request.method != "DELETE" and seen[request.method, request.path] <= 2:
            return error("NoSuchKey", 404)

    proxy.fault = fault
    await delivery.promote(visible_s=60)
    assert await proxy.content(delivery.final) == NEW


async def test_a_missing_bucket_is_not_a_missing_upload(proxy, delivery):
    async def fault(_request):
        return error("NoSuchBucket", 404)

    proxy.fault = fault
    with pytest.raises(ObjectError, match="NoSuchBucket"):
        await delivery.promote()


async def test_no_request_needs_checksum_headers_or_bulk_deletion(proxy, delivery):
    await delivery.promote()
    assert await delivery.leftovers() == []
    assert {request.method for request in proxy.requests} == {"HEAD", "GET", "PUT", "DELETE"}
    assert not [name for request in proxy.requests for name in request.headers if "checksum" in name.lower()]


@pytest.mark.parametrize("failure", ["refused", "silent"])
async def test_a_failed_deletion_does_not_fail_a_delivery_and_is_repeated(proxy, delivery, monkeypatch, failure):
    monkeypatch.setattr(cleanup, "RETRY_S", 0.02)
    monkeypatch.setattr(cleanup, "WAIT_S", 0.05)
    recovered = asyncio.Event()

    async def fault(request):
        if request.method == "DELETE" and not recovered.is_set():
            if failure == "silent":
                await recovered.wait()
            return error("NotImplemented", 501)

    proxy.fault = fault
    assert (await delivery.promote()).key == delivery.final
    assert len(await delivery.leftovers()) == 2
    with pytest.raises(VerificationFailed):
        await delivery.promote(claimed=OLD)
    recovered.set()
    async with asyncio.timeout(60):
        while await delivery.leftovers():
            await asyncio.sleep(0.02)


async def test_a_sweep_deletes_only_old_temporary_objects(proxy, delivery, monkeypatch):
    monkeypatch.setattr(cleanup, "WAIT_S", 60)
    old = f"runner-verifying/{delivery.job}/1/x"
    await proxy.direct.write(old, OLD)

    async def fault(request):
        if request.query.get("prefix") == "runner-verifying/":
            item = f"<Key>{old}</Key><Size>1</Size><LastModified>2020-01-01T00:00:00.000Z</LastModified>"
            return web.Response(text=f"<ListBucketResult><Contents>{item}</Contents></ListBucketResult>")

    proxy.fault = fault
    delivery.cleanup.sweep_if_due()
    await delivery.cleanup.close()
    assert await delivery.leftovers() == [delivery.staged]


@pytest.mark.parametrize("response", FALSE_SUCCESSES.values(), ids=FALSE_SUCCESSES)
@pytest.mark.parametrize("multipart", [False, True])
async def test_an_upload_that_only_looks_successful_fails(proxy, monkeypatch, response, multipart):
    key = f"{proxy.prefix}/x"
    await proxy.direct.write(key, OLD)
    await proxy.configure(visible_s=0.05)
    if multipart:
        monkeypatch.setattr(s3_upload, "PART_BYTES", len(NEW))

    async def fault(request):
        if (request.method, "uploadId" in request.query) == (("POST", True) if multipart else ("PUT", False)):
            await request.read()
            return response()

    proxy.fault = fault
    with pytest.raises(ObjectError):
        await proxy.store.write(key, NEW)
    assert await proxy.content(key) == OLD
    assert any(request.method == "DELETE" for request in proxy.requests) is multipart, "the parts are discarded"


async def test_a_multipart_upload_survives_a_failed_part_and_a_lost_response(proxy):
    content, seen = os.urandom(9 * MIB), Counter()

    async def fault(request):
        seen[request.method, request.query_string] += 1
        if "uploadId" in request.query and seen[request.method, request.query_string] == 1:
            await proxy.forward(request)
            return error("InternalError", 500)

    proxy.fault, sent = fault, []
    await proxy.store.write(f"{proxy.prefix}/x", content, on_bytes=sent.append)
    assert await proxy.content(f"{proxy.prefix}/x") == content
    assert sent == sorted(sent) and sent[-1] == len(content)


@pytest.mark.parametrize("framing", ["length", "none"])
@pytest.mark.parametrize("then", ["resumes", "changes", "ignores ranges"])
async def test_a_download_that_is_cut_off_is_resumed_or_fails(proxy, framing, then):
    key = f"{proxy.prefix}/x"
    await proxy.direct.write(key, NEW)

    async def fault(request):
        if request.method != "GET" or ("range" in request.headers and then != "ignores ranges"):
            return None
        etag = f'ETag: "{hashlib.md5(NEW).hexdigest()}"\r\n'
        length = f"Content-Length: {len(NEW)}\r\n" if framing == "length" else ""
        if then == "changes":
            await proxy.direct.write(key, OLD)
        request.transport.write(f"HTTP/1.1 200 OK\r\n{etag}{length}\r\n".encode() + NEW[:5])
        request.transport.close()
        return web.Response()

    async def read():
        return b"".join([chunk async for chunk in proxy.store.read(key)])

    proxy.fault = fault
    if then == "resumes":
        assert await read() == NEW
    else:
        with pytest.raises(ObjectError):
            await read()


async def test_a_listing_follows_its_pages_and_is_never_cut_short(proxy):
    def page(key, rest):
        item = f"<Contents><Key>{key}</Key><Size>1</Size></Contents>"
        return web.Response(text=f"<ListBucketResult><EncodingType>url</EncodingType>{item}{rest}</ListBucketResult>")

    more = "<IsTruncated>true</IsTruncated><NextContinuationToken>t/+=</NextContinuationToken>"
    last = ""

    async def fault(request):
        return page("c", last) if request.query.get("continuation-token") == "t/+=" else page("a+%2Bb", more)

    proxy.fault = fault
    assert [key async for key in proxy.store.keys("")] == ["a +b", "c"]
    for last in ("<IsTruncated>true</IsTruncated>", more, "<unclosed>"):  # noqa: B007 - read by `fault`
        with pytest.raises(ObjectError):
            await anext(proxy.store.keys(""))
