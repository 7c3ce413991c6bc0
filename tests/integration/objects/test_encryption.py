"""Buckets whose policy denies a write without the headers for server-side encryption."""

import contextlib
import json
import os
from dataclasses import replace
from uuid import uuid4

import pytest

import rota
from rota.objects.io.from_settings import store_of
from rota.objects.io.s3_client import Request, S3Client
from rota.objects.io.s3_upload import PART_BYTES
from rota.runners.gateway.io.devices import Devices
from tests.integration.objects.faulty_proxy import error, proxy_to, serving
from tests.integration.objects.minimal_s3 import MinimalS3
from tests.integration.objects.test_cloud_stores import object_lock, session_on, settings_of
from tests.integration.runners.runner_fabric import fabric_of

pytestmark = pytest.mark.ci

HEADER = "x-amz-server-side-encryption"
ARN = "arn:aws:kms:eu-west-1:111122223333:key/fixture"
KMS = {"objects_encryption": "aws:kms", "objects_kms_key_id": ARN}


@contextlib.asynccontextmanager
async def strict_bucket(s3_server, keys="*"):
    """Yields a bucket that requires the header for `keys`, and a function for an object's encryption."""
    name = str(uuid4())
    rule = {
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:PutObject",
        "Resource": f"arn:aws:s3:::{name}/{keys}",
        "Condition": {"Null": {f"s3:{HEADER}": "true"}},
    }
    client = S3Client(replace(s3_server.settings, bucket=name))

    async def encryption_of(key):
        return (await client.send(Request("HEAD", key))).get(HEADER)

    try:
        await client.send(Request("PUT", ""))
        policy = json.dumps({"Version": "2012-10-17", "Statement": [rule]})
        await client.send(Request("PUT", "", {"policy": ""}, body=policy.encode()))
        yield f"s3://{name}", encryption_of
        await client.send(Request("DELETE", ""))  # each bucket takes some of the server's volumes
    finally:
        await client.close()


@pytest.mark.soak
@pytest.mark.parametrize("size", [1000, PART_BYTES + 1000])
async def test_a_put_and_a_copy_are_encrypted(s3_server, size):
    content = os.urandom(size)
    async with strict_bucket(s3_server) as (location, encryption_of), contextlib.AsyncExitStack() as stack:
        plain = store_of(settings_of(s3_server.settings.endpoint, location))
        store = store_of(settings_of(s3_server.settings.endpoint, location, objects_encryption="AES256"))
        stack.push_async_callback(plain.close)
        stack.push_async_callback(store.close)
        with pytest.raises(rota.ObjectError, match=r"AccessDenied.*objects_encryption"):
            await plain.write("a", b"SeaweedFS applies no policy to a multipart upload")
        await store.write("a", content)
        await store.copy("a", "b")
        for key in "ab":
            assert await encryption_of(key) == "AES256"
            assert b"".join([chunk async for chunk in store.read(key)]) == content


@pytest.mark.soak
async def test_a_runner_publishes_through_a_gateway(s3_server, migrated_dsn, tmp_path):
    async with strict_bucket(s3_server, "*") as (location, encryption_of), proxy_to(s3_server.settings) as proxy:
        with fabric_of(migrated_dsn, tmp_path) as fabric:
            gateway = {name: getattr(fabric.settings, name) for name in ("dsn", "gateway_url", "gateway_token")}
            more = {"gateway_wait_s": 60, "objects_encryption": "AES256"}
            async with rota.App(settings=settings_of(proxy.settings.endpoint, location, **gateway, **more)) as app:
                await fabric.pool_runner(Devices(await app._database()))
                async with app.session("video.compile") as session:
                    await session.write("a.bin", b"content")
                    await session.publish("a.bin", to="films/a")
                    await session.channel.upload_all(["a.bin"])
                assert (await app.objects.read("films/a"), await encryption_of("films/a")) == (b"content", "AES256")
    uploads = [one for one in proxy.requests if one.method == "PUT" and "X-Amz-Signature" in one.query]
    assert [one.headers[HEADER] for one in uploads] == ["AES256"] * 2


async def test_a_kms_key_is_named_in_every_write_and_in_no_read(tmp_path):
    """This store has no multipart uploads, and has Object Lock."""

    async def policy(request):
        found = request.headers.get(HEADER), request.headers.get(f"{HEADER}-aws-kms-key-id")
        expected = ("aws:kms", ARN) if request.method in ("PUT", "POST") else (None, None)
        allowed = found == expected and HEADER not in request.query
        return await object_lock(request) if allowed else error("AccessDenied", 403)

    s3, content = MinimalS3(), bytes(PART_BYTES + 1)
    s3.fault = policy
    async with serving(s3.serve) as endpoint, session_on(settings_of(endpoint, **KMS), tmp_path) as session:
        await session.channel.objects.write("in", content)
        await session.stage("in.bin", source="in")
        await session.publish("in.bin", to="out")
    assert s3.objects["out"] == content


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"objects_encryption": "kms"}, "use AES256, aws:kms"),
        ({"objects_kms_key_id": ARN}, "set objects_encryption to aws:kms"),
        (KMS | {"objects_kms_key_id": "my key"}, "without spaces"),
        (KMS | {"objects": "folder:objects"}, "applies only to S3"),
    ],
)
def test_settings_that_would_not_encrypt_are_refused(settings, message):
    with pytest.raises(rota.SettingsError, match=message):
        store_of(settings_of("https://s3.invalid", **settings))
