"""Writing, listing and uploading many files, in local mode and on real runners."""

import asyncio
import contextlib
import hashlib
import json
import mimetypes
import os
import shlex

import pytest

import rota
from rota.interfaces.sessions import Transferred, WorkspaceEntry
from rota.objects.store import CONTENT_TYPE
from rota.runners import ops
from rota.runners.client.io import batch_upload
from rota.runners.client.io.channel import content_type_of
from rota.runners.client.responses import OpAnswer
from rota.runners.gateway.io.devices import Devices
from rota.runners.handshake import OLDEST_RUNNER
from tests.compat.deployment import source_of
from tests.integration.objects.faulty_proxy import error, serving
from tests.integration.objects.minimal_s3 import MinimalS3
from tests.integration.objects.test_cloud_stores import object_lock, session_on, settings_of
from tests.integration.runners.local_apps import COMPILE, TONE, local_app, runtime_settings, scratch_files
from tests.integration.runners.runner_fabric import fabric_of
from tests.workspace_image import environ_for
from tests.workspace_rig import rig_in

MIB = 1 << 20


@contextlib.asynccontextmanager
async def app_on(dsn, folder, *, runner=None):
    """Yields an app with a gateway and a pool runner, which is of this checkout unless a release is named."""
    environ = {} if runner is None else {"PYTHONPATH": str(source_of(runner))}
    with fabric_of(dsn, folder, ROTA_GATEWAY_MIN_AGENT="0") as fabric:
        async with rota.App(settings=fabric.settings) as app:
            await fabric.pool_runner(Devices(await app._database()), **environ)
            yield app


def requests_of(session, monkeypatch):
    """Returns a list that receives the op, or else the route, of each request that changes something."""
    sent, client = [], session.channel.client
    request = client._request

    def record(method, path, **options):
        if method == "POST" and "renewals" not in path:
            sent.append(options["body"]["op"] if path.endswith("/ops") else path.rpartition("/")[2])
        return request(method, path, **options)

    monkeypatch.setattr(client, "_request", record)
    return sent


async def check_uploads(channel, uploads, files):
    assert [upload.name for upload in uploads] == list(files)
    for upload, content in zip(uploads, files.values(), strict=True):
        assert b"".join([chunk async for chunk in channel.objects.read(channel.staging_key(upload.n))]) == content
        assert upload.claimed == Transferred(len(content), hashlib.sha256(content).hexdigest())


@pytest.mark.soak
@pytest.mark.parametrize(
    ("runner", "expected"),
    [
        (None, ["staging", "publishFiles"]),
        (OLDEST_RUNNER, ["staging", "publishFiles"]),
        # This release stands for a runner that has only the ops of the specification.
        ("0.2.0", ["staging", "publishFiles", *["staging", "publish"] * 3]),
    ],
)
async def test_files_are_written_and_uploaded_with_and_without_the_optional_ops(
    migrated_dsn, tmp_path, monkeypatch, *, runner, expected
):
    files = {"hls/v0/0.ts": os.urandom(5 * MIB), "hls/a.m3u8": "#EXTM3U\n#é".encode(), "empty": b""}
    async with (
        app_on(migrated_dsn, tmp_path, runner=runner) as app,
        app.session(COMPILE, prefix="projects/a") as session,
    ):
        for name, content in files.items():
            written = await session.write(name, content)
            assert (written.bytes, written.from_runner) == (len(content), True)
        assert await app.objects.list("runner-") == []
        if runner != "0.2.0":
            assert [entry.path for entry in await session.list("hls")] == ["hls/a.m3u8", "hls/v0", "hls/v0/0.ts"]
        else:
            with pytest.raises(rota.OpFailed, match="lacks the optional op listFiles") as raised:
                await session.list()
            assert (raised.value.retryable, raised.value.failure_class) == (True, "runner")
        with pytest.raises(rota.OpFailed, match="absent") as raised:
            await session.channel.upload_all([*files, "absent"])
        assert raised.value.code == "invalid_path" and await app.objects.list("runner-") == []
        session.channel.unsupported.clear()
        sent = requests_of(session, monkeypatch)
        uploads = await session.channel.upload_all(list(files))
        assert sent == expected
        await check_uploads(session.channel, uploads, files)
        head = await session.channel.objects.head(session.channel.staging_key(uploads[0].n))
        assert head.content_type == "video/mp2t"


@pytest.mark.soak
async def test_more_files_than_one_op_takes_pass_a_gateway(migrated_dsn, tmp_path, monkeypatch):
    async with app_on(migrated_dsn, tmp_path) as app, app.session(COMPILE) as session:
        await session.write("a", "a")
        sent = requests_of(session, monkeypatch)
        uploads = await session.channel.upload_all(["a"] * (ops.BATCH_FILES_MAX + 1))
        assert sent == ["staging", "publishFiles"] * 2
        assert len({upload.n for upload in uploads}) == len(await app.objects.list("runner-")) == len(uploads)


async def test_a_local_session_writes_lists_and_uploads(tmp_path):
    files = {"b/c/big": os.urandom(4 * MIB), "b/zero": b"\0\xff", "a.txt": b"text"}
    async with local_app(tmp_path) as app, app.session(COMPILE) as session:
        assert await session.list() == [] and await session.channel.upload_all([]) == []
        written = [await session.write("a.txt", "replaced"), *[await session.write(*file) for file in files.items()]]
        entries = await session.list(depth=1)
        assert entries == [WorkspaceEntry("a.txt", "file", 4), WorkspaceEntry("b", "directory", 0)]
        assert not any(result.from_runner for result in (*written, *entries))
        for code, op in [
            ("invalid_path", lambda: session.write("../x", "")),
            ("invalid_path", lambda: session.write("b", "")),
            ("invalid_path", lambda: session.list("..")),
            ("invalid_path", lambda: session.list("a.txt")),
            ("invalid_args", lambda: session.list(depth=0)),
            ("output_too_large", lambda: session.channel.upload_all(list(files), bytes_max=10)),
        ]:
            with pytest.raises(rota.OpFailed) as raised:
                await op()
            assert raised.value.code == code
        assert scratch_files(tmp_path) == ["a.txt", "big", "zero"]
        await check_uploads(session.channel, await session.channel.upload_all(list(files)), files)


@pytest.mark.soak
async def test_a_write_beyond_the_quota_keeps_the_file_that_it_would_replace(tmp_path):
    async with local_app(tmp_path, runner_quota_mib=1) as app, app.session(COMPILE) as session:
        await session.write("a", "kept")
        with pytest.raises(rota.OpFailed, match="runner_quota_mib"):
            await session.write("a", "x" * MIB)
        assert await session.read("a") == b"kept" and scratch_files(tmp_path) == ["a"]


@pytest.mark.soak
async def test_ffmpeg_reads_a_written_list_only_if_it_stays_in_the_session(tmp_path):
    concat = ["-y", "-f", "concat", "-safe", "0", "-i", "list.txt", "both.wav"]
    async with local_app(tmp_path) as app, app.session(COMPILE) as session:
        await session.ffmpeg([*TONE, "a.wav"])
        await session.write("list.txt", "file a.wav\nfile a.wav\n")
        await session.ffmpeg(concat)
        await session.publish("both.wav", expect=rota.Media(duration_s=2))
        await session.write("list.txt", "file ../a.wav\n")
        await session.write("list.m3u8", "#EXTM3U\n#EXTINF:1,\n../a.ts\n#EXT-X-ENDLIST\n")
        for argv in (concat, ["-i", "list.m3u8", "out.wav"]):
            with pytest.raises(rota.OpFailed, match="argv_not_allowed"):
                await session.ffmpeg(argv)


@pytest.mark.ci
@pytest.mark.parametrize(
    "output",
    [
        "-var_stream_map 'v:0 v:1' -hls_segment_filename out/%v/%d.ts out/%v/index.m3u8",
        "-init_seg_name $RepresentationID$/init.m4s -media_seg_name $RepresentationID$/$Number$.m4s out/index.mpd",
    ],
)
async def test_each_rendition_gets_a_folder_and_no_other_folder_is_left(tmp_path, output):
    async with local_app(tmp_path) as app, app.session(COMPILE) as session:
        await session.ffmpeg(shlex.split(f"-f lavfi -i testsrc=d=1:s=64x36:r=5 -map 0 -map 0 -c mpeg4 {output}"))
        entries = await session.list("out")
    assert [entry.path for entry in entries if entry.kind == "directory"] == ["out/0", "out/1"]
    assert len([entry for entry in entries if entry.path.startswith("out/1/") and entry.bytes]) == 2


@contextlib.asynccontextmanager
async def files_and_bucket(folder, fault, count=40):
    """Yields a channel whose uploads go to a bucket with this fault, the session's files, and the bucket."""
    files = {f"{index}.bin": os.urandom(100) for index in range(count)}
    for name, content in files.items():
        (folder / name).write_bytes(content)
    s3 = MinimalS3()
    s3.fault = fault
    async with serving(s3.serve) as endpoint, session_on(settings_of(endpoint), folder) as session:
        yield session.channel, files, s3


async def test_uploads_overlap_up_to_a_limit(tmp_path):
    waiting, most, full = 0, 0, asyncio.Event()

    async def hold(request):
        nonlocal waiting, most
        if request.method == "PUT":
            waiting += 1
            most = max(most, waiting)
            if waiting == 16:
                asyncio.get_running_loop().call_later(0.1, full.set)
            await full.wait()
            waiting -= 1

    async with files_and_bucket(tmp_path, hold) as (channel, files, _):
        await check_uploads(channel, await channel.upload_all(list(files)), files)
    assert most == 16


@pytest.mark.ci
async def test_a_bucket_with_object_lock_accepts_a_batch(tmp_path):
    async with files_and_bucket(tmp_path, object_lock, 70) as (channel, files, _):
        await check_uploads(channel, await channel.upload_all(list(files)), files)


@pytest.mark.parametrize("failures", [2, 3])
async def test_only_a_failed_file_is_sent_again_and_at_most_three_times(tmp_path, failures):
    bodies = []

    async def refuse_one(request):
        if request.method == "PUT":
            bodies.append(await request.read())
            if bodies[-1] == files["7.bin"] and bodies.count(bodies[-1]) <= failures:
                return error("AccessDenied", 403)
        return None

    async with files_and_bucket(tmp_path, refuse_one) as (channel, files, s3):
        if failures == 2:
            await check_uploads(channel, await channel.upload_all(list(files)), files)
        else:
            with pytest.raises(rota.OpFailed, match="AccessDenied"):
                await channel.upload_all(list(files))
            assert not s3.objects
    assert len(bodies) == len(files) + 2


@pytest.mark.ci
async def test_a_store_that_is_down_is_not_sent_every_file(tmp_path, monkeypatch):
    monkeypatch.setattr("rota.objects.io.outage.OUTAGE_S", 0.001)
    puts = []

    async def down(request):
        return puts.append(request.path) or error("ServiceUnavailable", 503) if request.method == "PUT" else None

    async with files_and_bucket(tmp_path, down, 200) as (channel, files, _):
        with pytest.raises(rota.OpFailed, match="503"):
            await channel.upload_all(list(files))
    assert len(set(puts)) == len(puts) < 100


@pytest.mark.parametrize(
    ("module", "limit", "value"), [(ops, "BATCH_FILES_MAX", 2), (batch_upload, "CONTENT_BYTES_MAX", 450)]
)
async def test_a_workspace_uploads_in_batches_that_fit_a_message(tmp_path, monkeypatch, module, limit, value):
    monkeypatch.setattr(module, limit, value)
    files = {f"out/{index}.ts": bytes([index]) for index in range(5)}
    async with rig_in(tmp_path) as rig, rig.process().workspace() as workspace:
        for file in files.items():
            await workspace.write(*file)
        channel = workspace._sessions.channel
        await check_uploads(channel, await channel.upload_all(list(files)), files)
        assert [len(args["files"]) for args in rig.sent("publishFiles")] == [2, 2, 1]


@pytest.mark.parametrize("outcomes", [[], [{}], [{"result": {"bytes": 1, "sha256": "0" * 64}}] * 2])
async def test_a_result_that_does_not_match_the_batch_is_refused(tmp_path, outcomes):
    async with rig_in(tmp_path) as rig, (process := rig.process()).workspace() as workspace:
        process.once("after publishFiles", lambda: OpAnswer(True, {"files": outcomes}))
        await workspace.write("film", "a")
        with pytest.raises(rota.OpFailed, match="does not match"):
            await workspace._sessions.channel.upload_all(["film"])
        assert not [key for key in rig.data if key.startswith("runner-staging")]


@pytest.mark.soak
async def test_a_workspace_publishes_typescript_and_hard_linked_files(tmp_path, monkeypatch):
    build = {"scripts": {"build": "mkdir lib && ln index.ts lib/index.ts"}}
    settings = runtime_settings(environ_for("bubblewrap"), monkeypatch)
    async with local_app(tmp_path, **settings) as app, app.workspace() as workspace:
        await workspace.write("package.json", json.dumps(build))
        await workspace.write("index.ts", "export {};")
        await workspace.exec("npm run build", check=True)
        await workspace.publish("index.ts", to="index.ts")
        await workspace.publish_set("lib", to="lib")
        async with workspace.stream("index.ts") as chunks:
            assert [chunk async for chunk in chunks] == [await workspace.read("lib/index.ts")] == [b"export {};"]
        for key in ("index.ts", "lib/index.ts"):
            assert (await app.objects.stat(key)).content_type == (mimetypes.guess_type(key)[0] or CONTENT_TYPE)


def test_streaming_formats_have_the_same_content_type_on_every_machine():
    names = ["a.M3U8", "a.mpd", "a.m4s", "a.vtt", "film.ts"]
    types = ["application/vnd.apple.mpegurl", "application/dash+xml", "video/iso.segment", "text/vtt", "video/mp2t"]
    assert list(map(content_type_of, names)) == types
