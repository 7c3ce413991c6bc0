"""The ops of a workspace that read and write files: their results, their errors, and that they stay inside."""

# ruff: noqa: F811 - the imported fixtures

import asyncio
import base64
import contextlib
import hashlib
import os
import stat
import threading
import tracemalloc

import pytest

from rota.runners.agent.io.sessions import workspace_quota
from rota.runners.messages import OpError
from tests.integration.object_servers import raw_server
from tests.integration.runners.workspace_ops import MIB, file_workspaces  # noqa: F401

pytestmark = pytest.mark.ci


@pytest.fixture
async def workspace(file_workspaces):
    return await file_workspaces.open()


@pytest.fixture
def outside(tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside" / "secret").write_text("secret")
    yield tmp_path / "outside"
    assert {path.name: path.read_text() for path in (tmp_path / "outside").iterdir()} == {"secret": "secret"}


async def path_ops(workspace, path):
    """Returns the name and arguments of each op that takes a path and does not replace what is in its way."""
    url, put_url = (await workspace.entry("", b"new"))["url"], await workspace.store.mint_put("out")
    return [
        ("readFile", {"path": path, "maxBytes": 100}),
        ("writeFile", {"path": path, "content": "new", "encoding": "utf8"}),
        ("stage", {"path": path, "url": url, "maxBytes": 100}),
        ("publish", {"path": path, "putUrl": put_url, "maxBytes": 100, "contentType": "application/octet-stream"}),
        ("render", {"compositionId": "Main", "args": [], "putUrl": put_url, "outputName": path}),
    ]


async def test_files_with_ordinary_names_are_written_read_listed_and_deleted(workspace):
    names = [".eslintrc", "[id].tsx", "[...all].tsx", "@scope/x", "my file.ts", "größe/日本.ts", "(group)/$id.ts", "+a"]
    for name in names:
        written = await workspace.write(f"./app//{name}", name)
        assert written == {"bytes": len(name.encode()), "sha256": hashlib.sha256(name.encode()).hexdigest()}
        assert await workspace.read(f"app/{name}") == name
    assert await workspace.paths(path="app") == sorted(f"app/{name}" for name in [*names, "@scope", "größe", "(group)"])
    await workspace.write("-parts/a", "abc")
    assert await workspace.read("-parts/a") == "abc"
    assert await workspace.ok("listFiles", path="-parts/") == {
        "entries": [{"path": "-parts/a", "kind": "file", "bytes": 3}]
    }
    top = (await workspace.ok("listFiles", depth=1))["entries"]
    assert {"path": "app", "kind": "dir", "bytes": 0} in top and not any("/" in entry["path"] for entry in top)
    assert await workspace.paths() == await workspace.paths(path="") == await workspace.paths(path=".")
    assert await workspace.ok("deletePath", path="app") == {"deleted": True}
    for missing in ("app", "app/x", "-parts/a/x"):
        assert await workspace.ok("deletePath", path=missing) == {"deleted": False}
    await workspace.fails("listFiles", "invalid_path", path="app")
    await workspace.fails("listFiles", "invalid_path", path="-parts/a")
    await workspace.fails("listFiles", "invalid_args", depth=0)
    await workspace.fails("deletePath", "invalid_path", path=".")


async def test_content_is_decoded_strictly_and_never_read_in_part(workspace):
    binary = bytes(range(256))
    await workspace.ok("writeFile", path="a", content=base64.encodebytes(binary).decode(), encoding="base64")
    assert await workspace.ok("readFile", path="a", maxBytes=256) == {
        "content": base64.b64encode(binary).decode(),
        "encoding": "base64",
        "bytes": 256,
        "truncated": False,
    }
    for content, encoding in [
        ("a", "latin1"),
        ("YQ", "base64"),
        ("Y*Q==", "base64"),
        ("é", "base64"),
        ("\ud800", "utf8"),
    ]:
        await workspace.fails("writeFile", "invalid_args", path="a", content=content, encoding=encoding)
    await workspace.fails("readFile", "file_too_large", path="a", maxBytes=255)
    await workspace.fails("readFile", "invalid_args", path="a", maxBytes=4 * MIB + 1)
    for content, fits in [(b"\xff" * 3 * MIB, False), (b"\1" * 3 * MIB, False), (b"\1" * MIB, True)]:
        (workspace.folder / "large").write_bytes(content)
        if fits:
            assert (await workspace.ok("readFile", path="large", maxBytes=4 * MIB))["bytes"] == len(content)
        else:
            await workspace.fails("readFile", "file_too_large", path="large", maxBytes=4 * MIB)


async def test_host_paths_are_refused_in_every_op(workspace, outside):
    before, entry = await workspace.paths(), await workspace.entry("a", b"a")
    secret = str(outside / "secret")
    for path in (secret, "../outside/secret", "a/../../x", "C:\\x", "~/x", "./~/x", "a./b", "nul.txt", "x" * 5000):
        for op, args in await path_ops(workspace, path):
            await workspace.fails(op, "invalid_path", **args)
        await workspace.fails("deletePath", "invalid_path", path=path)
        await workspace.fails("listFiles", "invalid_path", path=path)
        await workspace.fails("hydrate", "invalid_path", manifest=[entry, entry | {"path": path}])
    for op, args in await path_ops(workspace, ""):
        await workspace.fails(op, "invalid_path", **args)
    for url in (secret, f"file://{secret}"):
        await workspace.fails("stage", "invalid_path", path="a", url=url, maxBytes=100)
        await workspace.fails("hydrate", "invalid_path", manifest=[entry | {"url": url}])
        await workspace.fails("publish", "invalid_path", path="package.json", putUrl=url, maxBytes=MIB, contentType="a")
    assert await workspace.paths() == before


async def test_escaping_links_and_special_files_are_listed_and_deleted_but_never_used(workspace, outside):
    folder = workspace.folder / "odd"
    folder.mkdir()
    links = {
        "file": outside / "secret",
        "folder": outside,
        "chain": "file",
        "up": "../../outside/secret",
        "slash": "folder/",
        "root": "/",
        "sibling": "/workspace-0/package.json",
        "host": workspace.folder / "package.json",
        "loop": "loop",
    }
    for name, target in links.items():
        (folder / name).symlink_to(target)
    os.mkfifo(folder / "fifo")
    os.mknod(folder / "socket", stat.S_IFSOCK | 0o600)
    for name in (*links, "fifo", "socket", "folder/secret", "folder/new/file"):
        for op, args in await path_ops(workspace, f"odd/{name}"):
            await workspace.fails(op, "invalid_path", **args)
        await workspace.fails("listFiles", "invalid_path", path=f"odd/{name}")
    assert "symbolic link" in (await workspace.fails("deletePath", "invalid_path", path="odd/folder/secret")).message
    kinds = {entry["path"]: entry["kind"] for entry in (await workspace.ok("listFiles", path="odd"))["entries"]}
    assert kinds == {f"odd/{name}": "symlink" for name in links} | {"odd/fifo": "other", "odd/socket": "other"}
    os.link(outside / "secret", folder / "hard")
    for op, args in await path_ops(workspace, "odd/hard"):
        if op in ("readFile", "publish"):
            await workspace.fails(op, "invalid_path", **args)
    await workspace.write("odd/hard", "replaced")
    assert await workspace.ok("deletePath", path="odd/file") == {"deleted": True}
    assert await workspace.ok("deletePath", path="odd") == {"deleted": True}
    assert not folder.exists() and await workspace.store.head("out") is None


async def test_a_hard_linked_file_is_read_and_published_while_all_its_names_are_inside(workspace, outside):
    written = await workspace.write("cache/film", "content")
    os.link(workspace.folder / "cache/film", workspace.folder / "film")
    args = {"path": "film", "putUrl": await workspace.store.mint_put("out"), "maxBytes": MIB}
    args["contentType"] = "application/octet-stream"
    assert await workspace.read("film") == "content"
    assert await workspace.ok("publish", **args) == written
    assert await workspace.ok("publishFiles", files=[args]) == {"files": [{"result": written}]}
    assert workspace.progress[-1][1].startswith(("0 of 1 files", "1 of 1 files"))
    os.link(workspace.folder / "film", outside / "film")
    await workspace.fails("readFile", "invalid_path", path="film", maxBytes=MIB)
    await workspace.fails("publish", "invalid_path", **args)
    assert (await workspace.ok("publishFiles", files=[args]))["files"][0]["error"]["code"] == "invalid_path"
    (outside / "film").unlink()


async def test_a_folder_that_keeps_turning_into_a_link_lets_no_op_out(workspace, outside):
    real, link, name = (workspace.folder / name for name in ("real", "link", "swapped"))
    await workspace.write("real/secret", "inside")
    link.symlink_to(outside)
    stop = threading.Event()

    def swap():
        while not stop.is_set():
            for source in (real, link):
                try:
                    source.rename(name)
                    os.sched_yield()
                    name.rename(source)
                except OSError:
                    # A write has created a folder of that name.
                    with contextlib.suppress(OSError):
                        name.rename(workspace.folder / f"made-{os.urandom(8).hex()}")

    swapping = asyncio.create_task(asyncio.to_thread(swap))
    try:
        for _ in range(100):
            for op, args in [
                ("writeFile", {"path": "swapped/new", "content": "x", "encoding": "utf8"}),
                ("readFile", {"path": "swapped/secret", "maxBytes": 100}),
                ("deletePath", {"path": "swapped/secret"}),
            ]:
                reply = await workspace.reply(op, **args)
                assert (
                    reply.code == "invalid_path"
                    if isinstance(reply, OpError)
                    else getattr(reply, "content", "") != "secret"
                )
    finally:
        stop.set()
        await swapping


async def test_a_listing_is_complete_or_an_error(workspace):
    os.mkdir(workspace.folder / "odd")
    for name in (b"\xff.txt", b"a\nb", b"12:30"):
        os.mknod(os.fsencode(workspace.folder / "odd") + b"/" + name)
    assert await workspace.paths(path="odd") == ["odd/12:30", "odd/a\nb", "odd/\ufffd.txt"]
    wide = workspace.folder.joinpath("wide", *["\1" * 250] * 12)
    wide.mkdir(parents=True)
    for number in range(250):
        (wide / str(number)).touch()
    assert "4 MiB" in (await workspace.fails("listFiles", "output_too_large")).message
    assert len(await workspace.paths(path="wide", depth=12)) == 12


async def test_a_very_deep_tree_is_measured_and_deleted(workspace):
    before = (await workspace.ok("status"))["diskUsedBytes"]
    parent = os.open(workspace.folder, os.O_RDONLY)
    for _ in range(2500):
        os.mkdir("d", dir_fd=parent)
        child = os.open("d", os.O_RDONLY, dir_fd=parent)
        os.close(parent)
        parent = child
    os.close(parent)
    assert (await workspace.ok("status"))["diskUsedBytes"] >= before + 2500 * 4096
    await workspace.fails("listFiles", "output_too_large")
    assert await workspace.ok("deletePath", path="d") == {"deleted": True}
    assert (await workspace.ok("status"))["diskUsedBytes"] == before


async def test_writes_keep_a_running_total_of_a_quota_that_sessions_share(file_workspaces, monkeypatch):
    workspace, other = [await file_workspaces.open(session_bytes_max=2 * MIB) for _ in range(2)]
    await workspace.write("first", "")
    await other.write("first", "")
    monkeypatch.setattr(workspace_quota, "walk", None)  # no write may measure the workspace
    args = {"content": "x" * (MIB // 2), "encoding": "utf8"}
    for _ in range(8):
        await workspace.ok("writeFile", path="a/b", **args)
    await workspace.ok("writeFile", path="a/c", **args)
    await workspace.ok("writeFile", path="a/d", **args)
    assert not (await workspace.fails("writeFile", "disk_full", path="new/e", **args)).retryable
    assert (await other.fails("writeFile", "disk_full", path="a", **args)).retryable
    large = await workspace.entry("new/large", bytes(MIB))
    await workspace.fails("stage", "disk_full", url=large["url"], path="new/large", maxBytes=100 * MIB)
    assert not (workspace.folder / "new").exists()
    await workspace.fails("hydrate", "disk_full", manifest=[large])
    await workspace.ok("deletePath", path="a")
    await other.ok("writeFile", path="a", **args)
    await other.session.close()
    await workspace.ok("writeFile", path="a", content="x" * (3 * MIB // 2), encoding="utf8")


async def test_many_small_writes_end_below_the_quota_as_it_is_measured(file_workspaces):
    """The runner ends an idle session that is measured at its quota."""
    workspace = await file_workspaces.open(session_bytes_max=MIB)
    for number in range(MIB // 4096):
        reply = await workspace.reply("writeFile", path=f"many/{number:0250}", content="", encoding="utf8")
    assert reply.code == "disk_full"
    assert 0.9 * MIB < (await workspace.ok("status"))["diskUsedBytes"] < MIB


async def test_stage_and_publish_check_sizes_and_digests(file_workspaces):
    workspace = await file_workspaces.open(output_bytes_max=MIB)
    await workspace.write("kept", "old")
    entry = await workspace.entry("kept", b"x" * (MIB + 1))
    await workspace.fails("stage", "file_too_large", **entry, maxBytes=MIB)
    await workspace.fails("stage", "stage_failed", **entry | {"sha256": "0" * 64}, maxBytes=2 * MIB)
    assert await workspace.read("kept") == "old"
    assert await workspace.ok("stage", **entry, maxBytes=2 * MIB) == {"bytes": MIB + 1, "sha256": entry["sha256"]}
    args = {"putUrl": await workspace.store.mint_put("out", content_type="a/b"), "contentType": "a/b"}
    await workspace.fails("publish", "output_too_large", path="kept", maxBytes=2 * MIB, **args)
    written = await workspace.write("kept", "new")
    assert await workspace.ok("publish", path="kept", maxBytes=3, **args) == written
    assert not [path for path in await workspace.paths() if ".part" in path]


async def test_hydrate_skips_equal_files_and_replaces_what_is_in_the_way(workspace, outside):
    for path in ("same", "changed", "was-file", "was-folder/deep/file", "untouched"):
        await workspace.write(path, "old")
    (workspace.folder / "was-link").symlink_to(outside)
    (workspace.folder / "link").symlink_to(outside / "secret")
    os.link(outside / "secret", workspace.folder / "hard")
    os.mkfifo(workspace.folder / "fifo")
    files = {"same": "old", "hard": "secret", "empty": "", "large": "x" * 300_000}
    files |= dict.fromkeys(["changed", "was-file/a/b", "was-folder", "was-link/secret", "link", "fifo", "-a"], "new")
    files |= {f"many/{number}": str(number) for number in range(80)}
    manifest = [await workspace.entry(path, text.encode()) for path, text in files.items()]
    assert await workspace.ok("hydrate", manifest=manifest) == {"restored": len(files) - 1, "skipped": 1}
    assert workspace.progress[-1] == (1.0, "90 of 90 files")
    assert {path: await workspace.read(path) for path in files} == files
    assert await workspace.read("untouched") == "old"
    assert await workspace.ok("hydrate", manifest=manifest) == {"restored": 0, "skipped": len(files)}
    assert await workspace.ok("hydrate", manifest=[]) == {"restored": 0, "skipped": 0}


async def test_hydrate_writes_nothing_for_a_bad_manifest_and_names_a_bad_file(workspace):
    before, good = await workspace.paths(), await workspace.entry("package.json/good", b"good")
    for bad, code in [
        (good | {"path": "./package.json/good"}, "invalid_args"),
        (good | {"path": "package.json/good/below"}, "invalid_args"),
        (good | {"path": "bad", "sha256": "abc"}, "invalid_args"),
        (good | {"path": "bad", "url": "no url"}, "stage_failed"),
    ]:
        await workspace.fails("hydrate", code, manifest=[good, bad])
        assert await workspace.paths() == before
    for change in ({"sha256": "0" * 64}, {"url": await workspace.store.mint_get("missing")}):
        error = await workspace.fails("hydrate", "stage_failed", manifest=[good, good | {"path": "bad"} | change])
        assert "incomplete, because 'bad'" in error.message and "http" not in error.message
        assert not [path for path in await workspace.paths() if path == "bad" or ".part" in path]


async def test_hydrate_downloads_concurrently_and_leaves_no_partial_files_when_stopped(workspace):
    before = await workspace.paths()

    async def stall(head, reader, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + bytes(200_000))
        await reader.read()

    async with raw_server(stall) as address:
        manifest = [{"path": f"f{number}", "sha256": "0" * 64, "url": f"{address}/a"} for number in range(8)]
        running = asyncio.create_task(workspace.fails("hydrate", "cancelled", manifest=manifest))
        async with asyncio.timeout(60):
            while len(list(workspace.folder.glob(".part-*"))) < 8:
                await asyncio.sleep(0.02)
        workspace.cancelled.set()
        await running
    workspace.cancelled.clear()
    assert await workspace.paths() == before


@pytest.mark.soak
async def test_memory_does_not_grow_with_the_size_of_a_transfer(workspace):
    entry = await workspace.entry("a", bytes(60 * MIB))
    put_url = await workspace.store.mint_put("out", content_type="a/b")
    tracemalloc.start()
    try:
        await workspace.ok("stage", **entry, maxBytes=64 * MIB)
        assert await workspace.ok("hydrate", manifest=[entry, entry | {"path": "b"}]) == {"restored": 1, "skipped": 1}
        await workspace.ok("publish", path="b", putUrl=put_url, maxBytes=64 * MIB, contentType="a/b")
        assert tracemalloc.get_traced_memory()[1] < 30 * MIB
    finally:
        tracemalloc.stop()
