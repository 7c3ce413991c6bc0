"""Image archives and the store, on a tiny root folder."""

import io
import json
import os
import queue
import tarfile
from concurrent.futures import ThreadPoolExecutor

import pytest

from rota.errors import RunnerError
from rota.runners.workspaces.image import layout
from rota.runners.workspaces.image.io import archive
from rota.runners.workspaces.image.io.store import CURRENT, ImageStore, find_image
from rota.runners.workspaces.runtime import Image
from rota.settings import Settings


@pytest.fixture
def root(tmp_path):
    folder = tmp_path / "root"
    (folder / ("long" * 30)).mkdir(parents=True)
    (folder / ("long" * 30) / "prögram").write_text("original content")
    (folder / "link").symlink_to("/absent")
    return folder


def archive_of(root):
    config, written = layout.image_config(archive.measure_layer(root)[0], "x86_64"), io.BytesIO()
    archive.write_archive(root, config, written.write)
    return config, written.getvalue()


def test_an_archive_does_not_depend_on_times_and_unpacks_to_the_same_image(root, tmp_path):
    config, content = archive_of(root)
    (tmp_path / "image.tar").write_bytes(content)
    tag = archive.tag_of(archive.digest_of(config))
    assert archive.read_archive(tmp_path / "image.tar", tmp_path / "copy") == (config, tag, True)
    os.utime(tmp_path / "copy" / ("long" * 30), (5, 5))
    assert archive_of(tmp_path / "copy") == (config, content)


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda content: content.replace(b"original", b"modified"), "its files do not match its digest"),
        (lambda content: content.replace(b':"rota-runtime"', b':"someone-else"'), "holds an image that `rota runner"),
        (lambda content: content[: content.index(b"original") + 3], "is not a complete archive"),
    ],
)
def test_a_damaged_archive_is_refused(root, tmp_path, damage, message):
    (tmp_path / "image.tar").write_bytes(damage(archive_of(root)[1]))
    with pytest.raises(RunnerError, match=message):
        archive.read_archive(tmp_path / "image.tar", tmp_path / "copy")


def test_a_changed_root_folder_is_not_saved_under_its_old_digest(root):
    config, _ = archive_of(root)
    (root / "added").touch()
    with pytest.raises(RunnerError, match="was changed"):
        archive.write_archive(root, config, io.BytesIO().write)


@pytest.mark.parametrize("name", ["../outside/file", "{outside}/file", "link/file"])
def test_an_archive_cannot_write_outside_its_root_folder(tmp_path, name):
    outside, layer = tmp_path / "outside", io.BytesIO()
    outside.mkdir()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        link = tarfile.TarInfo("link")
        link.type, link.linkname = tarfile.SYMTYPE, str(outside)
        tar.addfile(link)
        tar.addfile(tarfile.TarInfo(name.format(outside=outside)))
    manifest = json.dumps([{"Config": "config", "Layers": ["layer"]}]).encode()
    members = {"manifest.json": manifest, "config": layout.image_config("0", "x86_64"), "layer": layer.getvalue()}
    with tarfile.open(tmp_path / "image.tar", "w") as tar:
        for member, content in members.items():
            entry = tarfile.TarInfo(member)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    with pytest.raises(RunnerError, match="invalid path"):
        archive.read_archive(tmp_path / "image.tar", tmp_path / "copy")
    assert os.listdir(outside) == []


def test_the_setting_takes_precedence_over_the_image_that_was_built_last(tmp_path):
    built, named = f"sha256:{'a' * 64}", f"sha256:{'b' * 64}"
    assert find_image(Settings(runner_state=str(tmp_path))) is None
    store = ImageStore(tmp_path / "images")
    with store.building(print) as draft:
        (draft / "root").mkdir()
        image = store.add(draft, built, b"{}")
        store.record(CURRENT, built)
    assert image.root.is_dir()
    assert find_image(Settings(runner_state=str(tmp_path))) == image
    assert find_image(Settings(runner_image_store=str(store.folder), runner_image=built)) == image
    assert find_image(Settings(runner_state=str(tmp_path), runner_image=named)) == Image(named)


def test_a_second_build_says_that_it_waits_and_leaves_the_first_one_alone(tmp_path):
    store, reports = ImageStore(tmp_path), queue.Queue()

    def build():
        with store.building(reports.put) as own:
            return os.listdir(own)

    with ThreadPoolExecutor() as threads, store.building(print) as draft:
        (draft / "first").touch()
        second = threads.submit(build)
        assert reports.get(timeout=60) == f"Waiting for another build in {tmp_path}"
        assert os.listdir(draft) == ["first"]
    assert second.result() == []
