"""`app.objects` and `rota objects`, on a folder and on an S3-compatible server, without a database or a gateway."""

import asyncio
import contextlib
import gzip
import io
import json
import os
import pty
import signal
import subprocess
import tracemalloc
from uuid import uuid4

import pytest
from aiohttp import web

import rota
from tests.integration.objects.faulty_proxy import serving
from tests.integration.programs import ROTA, clean_environment, run_rota

MIB = 1024 * 1024


@pytest.fixture(params=["folder", "s3"])
def app(request, tmp_path):
    if request.param == "folder":
        return rota.App(settings=rota.Settings(objects=f"folder:{tmp_path / 'store'}"))
    s3 = request.getfixturevalue("s3_server").settings
    return rota.App(
        settings=rota.Settings(
            objects="s3://media",
            objects_endpoint=s3.endpoint,
            objects_key_id=s3.credentials.key_id,
            objects_secret=s3.credentials.secret,
        )
    )


@pytest.fixture
def prefix():
    return f"project-{uuid4()}"


@pytest.mark.ci
@pytest.mark.matrix
async def test_ordinary_keys_round_trip(app, prefix, tmp_path):
    names = ["a b.mp4", "a+b.mp4", "100%.mp4", "a%20b.mp4", "動画 ü.mp4", "<a>&'?#=.mp4", " two  spaces .mp4"]
    keys = sorted(f"{prefix}/{name}" for name in names)
    for key in keys:
        info = await app.objects.put(key, key.encode())
        assert (info.key, info.size_bytes, info.content_type) == (key, len(key.encode()), "video/mp4")
        assert await app.objects.stat(key) == info == await app.objects.get(key, tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes() == key.encode()
    assert [info.key for info in await app.objects.list(prefix)] == keys
    assert [info.key for info in await app.objects.list(f"{prefix}/a+")] == [f"{prefix}/a+b.mp4"]
    assert len(await app.objects.list(prefix, limit=2)) == 2
    for key in keys:
        await app.objects.delete(key)
    assert await app.objects.list(prefix) == [] and await app.objects.stat(keys[0]) is None


@pytest.mark.ci
async def test_every_kind_of_source_is_uploaded(app, prefix, tmp_path):
    async def chunks():
        yield b"con"
        yield b""
        yield b"tent"

    path, packed = tmp_path / "x", tmp_path / "x.gz"
    path.write_bytes(b"content")
    packed.write_bytes(gzip.compress(b"content"))
    with path.open("rb") as file, gzip.open(packed) as unpacked:
        sources = [bytearray(b"content"), path, str(path), file, unpacked, io.BytesIO(b"content"), chunks()]
        for number, source in enumerate([*sources, [b"con", b"", b"tent"]]):
            await app.objects.put(f"{prefix}/{number}", source)
            assert await app.objects.read(f"{prefix}/{number}") == b"content", source
    await app.objects.put(f"{prefix}/empty", b"")
    assert await app.objects.read(f"{prefix}/empty") == b""


@pytest.mark.ci
async def test_a_failed_transfer_changes_nothing(app, prefix, tmp_path):
    def stop(*_):
        raise KeyError("stopped")

    key, path = f"{prefix}/x", tmp_path / "local" / "x"
    path.parent.mkdir()
    path.write_bytes(b"local")
    await app.objects.put(key, b"stored")
    with pytest.raises(KeyError, match="stopped"):
        await app.objects.put(key, bytes(2 * MIB), progress=stop)
    with pytest.raises(KeyError, match="stopped"):
        await app.objects.get(key, path, progress=stop)
    with pytest.raises(rota.ObjectNotFound):
        await app.objects.get(f"{prefix}/absent", path)
    with pytest.raises(rota.ObjectError, match=r"Cannot read .*absent.*No such file"):
        await app.objects.put(key, tmp_path / "absent")
    with pytest.raises(rota.ObjectError, match=r"Cannot write .*Is a directory"):
        await app.objects.get(key, tmp_path)
    with pytest.raises(TypeError, match="'rb'"):
        await app.objects.put(key, io.StringIO("text"))
    assert await app.objects.read(key) == b"stored"
    assert list(path.parent.iterdir()) == [path] and path.read_bytes() == b"local"


@pytest.mark.ci
@pytest.mark.matrix
async def test_a_large_object_is_streamed(app, prefix, monkeypatch):
    monkeypatch.setattr("rota.objects.io.s3_upload.PARTS_IN_FLIGHT", 1)
    await app.objects.put(f"{prefix}/first", b"")  # the first use imports libraries
    size, reports = 64 * MIB + 1, []
    tracemalloc.start()
    try:
        await app.objects.put(f"{prefix}/x", (bytes(min(MIB, size - at)) for at in range(0, size, MIB)))
        await app.objects.get(f"{prefix}/x", os.devnull, progress=lambda *report: reports.append(report))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    await app.objects.delete(f"{prefix}/x")
    assert reports[-1] == (size, size) and peak < 48 * MIB


async def test_an_error_document_is_not_taken_for_the_object(tmp_path):
    async def store(request):
        return web.Response(body=bytes(1000) if request.method == "HEAD" else b"<Error><Code>Busy</Code></Error>")

    async with serving(store) as address:
        settings = rota.Settings(objects="s3://b", objects_endpoint=address, objects_key_id="k", objects_secret="s")
        with pytest.raises(rota.ObjectError, match="which has 1,000"):
            await rota.App(settings=settings).objects.get("x", tmp_path / "x")
    assert not list(tmp_path.iterdir())


@pytest.mark.ci
def test_synchronous_code_and_several_event_loops_share_an_app(app, prefix):
    app.sync.objects.put(f"{prefix}/x", bytes(3 * MIB))
    assert asyncio.run(app.objects.read(f"{prefix}/x")) == b"".join(app.sync.objects.stream(f"{prefix}/x"))
    assert [info.size_bytes for info in app.sync.objects.list(prefix)] == [3 * MIB]


@pytest.fixture
def environ(tmp_path):
    return {"ROTA_OBJECTS": f"folder:{tmp_path / 'store'}"}


def test_the_commands_put_list_get_and_delete(tmp_path, environ):
    def objects(*args):
        return run_rota(["objects", *args], folder=tmp_path, environ=environ)

    (tmp_path / "a  b.mp4").write_bytes(b"film")
    (tmp_path / "out").mkdir()
    assert objects("put", "a  b.mp4", "in/").out == "Uploaded in/a  b.mp4 (4 bytes).\n"
    assert "in/a  b.mp4" in objects("list").out
    assert [(row["key"], row["size_bytes"]) for row in json.loads(objects("list", "--json").out)] == [
        ("in/a  b.mp4", 4)
    ]
    assert json.loads(objects("get", "in/a  b.mp4", "out", "--json").out)["file"] == "out/a  b.mp4"
    assert (tmp_path / "out" / "a  b.mp4").read_bytes() == b"film"
    assert objects("get", "in/a  b.mp4", "-").out == "film"
    assert json.loads(objects("delete", "in/a  b.mp4", "absent", "--json").out) == {"deleted": ["in/a  b.mp4"]}
    missing = objects("get", "in/a  b.mp4")
    assert (missing.status, missing.err) == (1, "rota: There is no object 'in/a  b.mp4'.\n")


@pytest.mark.ci
@pytest.mark.parametrize("end", ["end of input", "signal"])
def test_standard_input_is_stored_only_if_it_ends_and_a_terminal_shows_progress(tmp_path, environ, end):
    ours, theirs = pty.openpty()
    variables = clean_environment(environ | {"TERM": "xterm", "NO_COLOR": "1", "COLUMNS": "100"})
    with subprocess.Popen(
        [*ROTA, "objects", "put", "-", "x"],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=theirs,
        env=variables,
        cwd=tmp_path,
    ) as process:
        os.close(theirs)
        process.stdin.write(bytes(1500))
        process.stdin.flush()
        shown = b""
        while b"1.5/? kB" not in shown:
            shown += os.read(ours, 4096)
        if end == "signal":
            process.send_signal(signal.SIGTERM)
        else:
            process.stdin.close()
        with contextlib.suppress(OSError):  # Linux reports the end of a terminal as an error
            while os.read(ours, 4096):
                pass
        os.close(ours)
        assert process.wait() == (130 if end == "signal" else 0)
    stored = rota.App(settings=rota.Settings(objects=environ["ROTA_OBJECTS"])).sync.objects.list()
    assert [info.size_bytes for info in stored] == ([] if end == "signal" else [1500])
    assert not list((tmp_path / "store" / "incoming").iterdir())
