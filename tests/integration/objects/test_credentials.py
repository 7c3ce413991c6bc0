"""Temporary credentials, their providers, and addressing. botocore is the reference for the signatures."""

import json
import shlex
import socket
import sys
import time
from datetime import UTC, datetime
from urllib.parse import parse_qsl, urlsplit

import pytest
import structlog
from aiohttp import web
from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials

import rota
from rota.objects.credentials import Credentials
from rota.objects.io.from_settings import store_of
from rota.objects.io.providers import CredentialCache, provider_of
from rota.objects.s3_headers import ENCRYPTION, KMS_KEY_ID, header_form
from rota.objects.sigv4 import Bucket, Signer
from tests.integration.objects.faulty_proxy import error, serving

KEY = "a b/ü+100%~.mp4"
TOKEN = "to/ken+1=="


def answer(number=1, expires_at=None):
    found = {"AccessKeyId": f"key{number}", "SecretAccessKey": "secret", "SessionToken": f"token{number}"}
    return found | ({} if expires_at is None else {"Expiration": datetime.fromtimestamp(expires_at, UTC).isoformat()})


def settings(address, **more):
    return rota.Settings(objects="s3://media", objects_endpoint=address, **more)


def query_of(url):
    return dict(parse_qsl(urlsplit(url).query))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("virtual_host", "start"), [(False, "https://s3.example/media/a%20b"), (True, "https://media.s3.example/a%20b")]
)
def test_signatures_with_a_session_token_equal_those_of_botocore(virtual_host, start):
    bucket = Bucket("https://s3.example", "media", "eu-west-1", virtual_host)
    signer = Signer(bucket, Credentials("key", "secret", TOKEN), datetime(2030, 1, 2, 3, 4, 5, tzinfo=UTC))
    theirs = BotoCredentials("key", "secret", TOKEN)

    def signature(auth, method, url, headers):
        request = AWSRequest(method, url, headers)
        request.context["timestamp"] = "20300102T030405Z"
        return auth.signature(auth.string_to_sign(request, auth.canonical_request(request)), request)

    for method, content_type in (("GET", None), ("PUT", "video/mp4")):
        url, _, ours = signer.presign(method, KEY, expires_s=60, content_type=content_type).partition(
            "&X-Amz-Signature="
        )
        assert url.startswith(start) and query_of(url)["X-Amz-Security-Token"] == TOKEN
        headers = {"content-type": content_type} if content_type else {}
        assert ours == signature(S3SigV4QueryAuth(theirs, "s3", "eu-west-1"), method, url, headers)
    encryption = {ENCRYPTION: "aws:kms", KMS_KEY_ID: "arn:aws:kms:eu-west-1:1:key/a"}
    both = signer.presign("PUT", KEY, expires_s=60, encryption=encryption)
    for signed, headers in ((both.partition("#")[0], {}), header_form(both)):
        url, _, ours = signed.partition("&X-Amz-Signature=")
        assert (query_of(url) | headers).items() >= encryption.items()
        assert ours == signature(S3SigV4QueryAuth(theirs, "s3", "eu-west-1"), "PUT", url, headers)
    url, headers = signer.request("PUT", KEY, query={"uploads": "", "b": "/ +"}, headers={"a": "b"}, body_sha256="00")
    assert url.startswith(start) and headers["x-amz-security-token"] == TOKEN
    ours = headers.pop("authorization").rpartition("=")[2]
    assert ours == signature(S3SigV4Auth(theirs, "s3", "eu-west-1"), "PUT", url, headers)


@pytest.mark.parametrize("token", [None, TOKEN])
@pytest.mark.parametrize("addressing", ["path", "virtual"])
async def test_all_requests_follow_the_settings_and_ignore_aws_variables(monkeypatch, token, addressing):
    seen = []

    async def record(request):
        seen.append((request.host, request.path, request.headers.get("x-amz-security-token")))
        assert "Credential=ours/" in request.headers["authorization"]
        return error("AccessDenied", 403) if request.method == "PUT" else web.Response(body=b"x")

    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _host, *args, **more: resolve("127.0.0.1", *args, **more))
    async with serving(record) as address:
        for name in ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"):
            monkeypatch.setenv(name, f"{address}/other")
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION"):
            monkeypatch.setenv(name, "other")
        host = f"localhost:{urlsplit(address).port}"
        monkeypatch.setenv("no_proxy", "*")
        store = store_of(
            settings(
                f"http://{host}",
                objects_key_id="ours",
                objects_secret="s",
                objects_session_token=token,
                objects_addressing=addressing,
            )
        )
        await store.delete("x")
        assert [chunk async for chunk in store.read("x")] == [b"x"]
        for work in (store.write("x", b"x"), store.copy("x", "x")):
            with pytest.raises(rota.ObjectError, match="AccessDenied"):
                await work
        for url in (await store.mint_get("x"), await store.mint_put("x")):
            assert "other" not in url
            seen.append((urlsplit(url).netloc, urlsplit(url).path, query_of(url).get("X-Amz-Security-Token")))
        await store.close()
    assert set(seen) == {(host, "/media/x", token) if addressing == "path" else (f"media.{host}", "/x", token)}


@pytest.mark.parametrize(("setting", "token"), [(None, "inherited"), ("explicit", "explicit")])
async def test_a_key_from_the_aws_variables_gets_their_token_by_default(monkeypatch, setting, token):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "ours")
    monkeypatch.setenv("AWS_SESSION_TOKEN", "inherited")
    key = {"objects_key_id": "ours", "objects_secret": "s", "objects_session_token": setting}
    assert (
        query_of(await store_of(settings("http://127.0.0.1:1", **key)).mint_put("x"))["X-Amz-Security-Token"] == token
    )


@pytest.mark.parametrize(
    ("more", "message"),
    [
        ({}, "needs objects_key_id"),
        ({"objects_credentials": "vault"}, "use aws, environment"),
        ({"objects_credentials": "command:'"}, "use aws, environment"),
        ({"objects_credentials": "python:json"}, "MODULE:FUNCTION"),
        ({"objects_credentials": "python:json:absent"}, "Cannot import json:absent"),
        ({"objects_credentials": "environment", "objects_key_id": "k"}, "Remove the provider or the key"),
        ({"objects_addressing": "virtual"}, "needs a host name"),
        ({"objects_url": "s3.example"}, "Invalid objects_url"),
    ],
)
def test_invalid_settings_are_named(more, message):
    with pytest.raises(rota.SettingsError, match=message):
        store_of(settings("http://127.0.0.1:1", **more))


async def test_each_provider_delivers_credentials(tmp_path, monkeypatch):
    found, path = answer(expires_at=4_000_000_000), tmp_path / "the key.json"
    path.write_text(json.dumps(found))
    (tmp_path / "keys_of_test.py").write_text(
        f"def plain(): return {found}\nasync def sts(): return {{'Credentials': {found}}}"
    )
    monkeypatch.syspath_prepend(tmp_path)
    names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_CREDENTIAL_EXPIRATION")
    for name, value in zip(names, found.values(), strict=True):
        monkeypatch.setenv(name, value)
    # botocore stops at the variables above. Should it ever go on, it must not ask a metadata service.
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for name in ("AWS_PROFILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"):
        monkeypatch.delenv(name, raising=False)
    for setting in (
        "environment",
        "aws",
        f"file:{path}",
        f"command:cat {shlex.quote(str(path))}",
        "python:keys_of_test:plain",
        "python:keys_of_test:sts",
    ):
        assert await CredentialCache(provider_of(setting)).get() == Credentials("key1", "secret", "token1", 4e9)
    del sys.modules["keys_of_test"]


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("file:/absent/key.json", "No such file"),
        ("command:false", "exited with status 1"),
        ("command:echo canary", r"is not JSON \(line 1, column 1\)"),
        ("""command:echo '{"SecretAccessKey": "canary"}'""", "AccessKeyId is missing"),
        (f"command:echo '{json.dumps(answer(expires_at=1))}'", "have expired"),
        (f"command:echo '{json.dumps(answer() | {'Expiration': 'canary'})}'", "not a time"),
    ],
)
async def test_a_failed_provider_is_reported_without_its_output(setting, message):
    with pytest.raises(rota.ObjectError, match=message) as failed:
        await CredentialCache(provider_of(setting)).get()
    assert "canary" not in str(failed.value)


async def test_credentials_are_refreshed_before_they_or_their_urls_expire():
    now, calls, broken = 0, 0, False

    async def provider():
        nonlocal calls
        if broken:
            raise OSError("unavailable")
        calls += 1
        return answer(calls, expires_at=now + 3600)

    cache = CredentialCache(provider, clock=lambda: now)
    for now, needed_s, key_id in ((0, 0, "key1"), (2000, 0, "key1"), (2000, 1800, "key2"), (5400, 0, "key3")):  # noqa: B007
        assert (await cache.get(needed_s)).key_id == key_id
    now, broken = 8900, True
    assert (await cache.get()).key_id == "key3"
    now = 9000
    with pytest.raises(rota.ObjectError, match="unavailable"):
        await cache.get()


async def test_rejected_credentials_are_replaced_and_a_url_ends_with_them(tmp_path):
    path = tmp_path / "key.json"

    async def store_server(request):
        if request.headers["x-amz-security-token"] == "token2":
            return web.Response(body=b"x")
        path.write_text(json.dumps(answer(2, expires_at=time.time() + 600)))
        return error("ExpiredToken", 400)

    path.write_text(json.dumps(answer(1)))
    async with serving(store_server) as address:
        objects = rota.App(settings=settings(address, objects_credentials=f"file:{path}")).objects
        assert await objects.read("x") == b"x"
        with structlog.testing.capture_logs() as logs:
            query = query_of(await objects.url("x", expires_s=86_400))
        await objects.stop()
    assert query["X-Amz-Security-Token"] == "token2" and 0 < int(query["X-Amz-Expires"]) <= 600
    assert [log["event"] for log in logs] == ["presigned URL expires early, with its credentials"]
