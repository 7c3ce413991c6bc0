"""File names, symbolic links and copied folders, in a real workspace and in the one that its journal rebuilds."""

import asyncio
import json
import os

import pytest

import rota
from rota.runners.client.workspace_ops import INLINE_BYTES_MAX
from tests.integration.runners.local_apps import local_app, runtime_settings
from tests.integration.runners.workspace_ops import file_workspaces  # noqa: F401
from tests.workspace_image import environ_for

pytestmark = pytest.mark.ci

COMPOSED, DECOMPOSED = "caf\u00e9", "cafe\u0301"


@pytest.fixture
async def app(tmp_path, monkeypatch):
    async with local_app(tmp_path, **runtime_settings(environ_for("bubblewrap"), monkeypatch)) as made:
        yield made


def kept(app):
    return app.workspace(execution_id="kept", keep_journal=True)


async def shell(ws, script):
    await ws.write("package.json", json.dumps({"scripts": {"build": script}}))
    await ws.exec("npm run build", check=True)


async def contents(ws, path):
    return {entry.path: await ws.read(entry.path) for entry in await ws.list(path) if entry.kind == "file"}


@pytest.mark.soak
async def test_composed_and_decomposed_names_are_two_files(app):
    async with kept(app) as ws:
        await ws.write(f"a/{COMPOSED}", "composed")
        await ws.write(f"a/{DECOMPOSED}", "decomposed")
        await shell(ws, f"cp a/{DECOMPOSED} {DECOMPOSED}")
        assert await ws.read(DECOMPOSED) == b"decomposed"
    async with kept(app) as ws:
        assert await contents(ws, "a") == {f"a/{COMPOSED}": b"composed", f"a/{DECOMPOSED}": b"decomposed"}
        assert await ws.delete(f"a/{DECOMPOSED}")
        assert await contents(ws, "a") == {f"a/{COMPOSED}": b"composed"}


async def test_a_change_through_a_link_is_journalled_for_its_target(app):
    await app.objects.put("source", b"staged")
    expected = {"real/color": b"blue", "real/deep/new": b"new", "real/staged": b"staged"}
    async with kept(app) as ws:
        await ws.write("real/color", "red")
        await ws.write("real/deep/old", "old")
        await shell(
            ws, "ln -s real/ dir; ln -s $PWD/dir/deep deep; ln -s deep/../color file; ln -s deep/new new; ln -s . self"
        )
        await ws.write("file", "blue")
        await ws.write("new", "new")
        await ws.stage("dir/staged", source="source")
        assert await ws.delete("deep/old")
        assert await contents(ws, "deep") == {"deep/new": b"new"}
        assert "self/real" in [entry.path for entry in await ws.list("self", depth=1)]
        assert await app.objects.read((await ws.publish("self/file")).key) == b"blue"
        with pytest.raises(rota.OpFailed, match="invalid_path"):
            await ws.write("self", "a folder")
        assert await ws.delete("file") and await ws.delete("dir")
        assert await contents(ws, "real") == expected
    async with kept(app) as ws:
        assert await contents(ws, "real") == expected


async def test_a_render_may_link_its_output_and_never_delivers_or_deletes_an_earlier_target(file_workspaces):  # noqa: F811
    ws = await file_workspaces.open()
    (ws.folder / "out").symlink_to("renders")
    args = {"compositionId": "A", "args": [], "putUrl": await ws.store.mint_put("out"), "outputName": "out/a"}
    await ws.script('printf first >clip; ln -s ../clip "$2"', "render")
    assert (await ws.ok("render", **args))["bytes"] == len("first")
    await ws.script("true", "render")
    await ws.fails("render", "render_failed", **args)
    assert await ws.read("clip") == "first"


async def test_a_folder_is_copied_in_one_turn_and_journalled(app, tmp_path):
    source = tmp_path / "source"
    files = {"-a": b"", f"sub/{DECOMPOSED}": b"\0\xff", "large": os.urandom(INLINE_BYTES_MAX + 1)}
    for name, content in (files | {"sub/.env": b"", "sub/drafts/a": b""}).items():
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).write_bytes(content)
    (source / "link").symlink_to(f"sub/{DECOMPOSED}")
    expected = {f"site/{name}": content for name, content in files.items()} | {"site/link": b"\0\xff"}
    async with kept(app) as ws:
        await ws.write("site/other", "stays")
        copying = ws.write_folder("site", source=source, exclude=[".*", "sub/drafts/"])
        assert await asyncio.gather(copying, ws.read("site/link")) == [sorted(expected), b"\0\xff"]
        assert await ws.write_folder(".", source=str(source / "sub")) == [".env", DECOMPOSED, "drafts/a"]
    async with kept(app) as ws:
        assert await contents(ws, "site") == expected | {"site/other": b"stays"}


async def test_a_folder_that_cannot_be_copied_whole_writes_nothing(app, tmp_path):
    source = tmp_path / "source"
    async with app.workspace() as ws:
        with pytest.raises(FileNotFoundError):
            await ws.write_folder("site", source=source)
        source.mkdir()
        (source / "a").touch()
        for target, reason in [("..", "leads out"), (".", "contains it"), ("z", "neither"), ("absent", "neither")]:
            (source / "z").symlink_to(target)
            with pytest.raises(ValueError, match=reason):
                await ws.write_folder("site", source=source)
            (source / "z").unlink()
        (source / "z:z").touch()
        with pytest.raises(rota.OpFailed, match="z:z"):
            await ws.write_folder("site", source=source)
        assert not await ws.delete("site")
