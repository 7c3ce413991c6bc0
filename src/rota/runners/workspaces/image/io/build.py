"""Builds, saves, loads and deletes the runtime image. Each function raises `RunnerError` if it fails."""

import hashlib
import json
import platform
import sys
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Final

from rota.errors import RunnerError
from rota.runners.media.io.tools import Tools
from rota.runners.workspaces.image import layout
from rota.runners.workspaces.image.io import archive, engines
from rota.runners.workspaces.image.io.additions import Additions
from rota.runners.workspaces.image.io.assembly import assemble
from rota.runners.workspaces.image.io.commands import Report
from rota.runners.workspaces.image.io.programs import Node, find_node
from rota.runners.workspaces.image.io.store import ROOT, ImageStore
from rota.runners.workspaces.image.io.templates import DATA, check_templates, left_out_of, sha256_of
from rota.runners.workspaces.runtime import Image

SYSTEM_RECORDS: Final = (Path("/etc/ld.so.cache"), Path("/var/lib/dpkg/status"))
"""These files change when a library or a package is upgraded. The image holds copies of some of those."""


def build_from_machine(
    store: ImageStore, tools: Tools, templates: Mapping[str, Path], additions: Additions, report: Report
) -> Image:
    """Assembles an image from this machine's programs."""
    _check(templates, store, report)
    for program in additions.programs:
        if store.folder.resolve().is_relative_to(program):
            raise RunnerError(f"{program} contains the folder for images. Move the program into a folder of its own.")
    node = _node_for_assembly()
    with store.building(report) as draft:
        return _assemble(store, draft, node=node, tools=tools, templates=templates, additions=additions, report=report)


def build_once(store: ImageStore, tools: Tools, report: Report) -> Image:
    """Returns the default image, and assembles it only if Rota or this machine's programs have changed."""
    node = _node_for_assembly()
    name = f"built-from-{_fingerprint(node.program, tools.ffmpeg, *filter(Path.exists, SYSTEM_RECORDS))}"
    with store.building(report) as draft:
        image = store.recorded(name)
        if image is None or image.root is None:
            image = _assemble(store, draft, node=node, tools=tools, templates={}, additions=Additions(), report=report)
            store.record(name, image.digest)
        return image


def build_on_base(store: ImageStore, engine: str, base: str, templates: Mapping[str, Path], report: Report) -> Image:
    """Builds an image from the Containerfile. Only that engine can run it."""
    _check(templates, store, report)
    with store.building(report) as draft:
        return Image(engines.build_on(engine, base, templates, scratch=draft))


def load_into(engine: str, store: ImageStore, image: Image, report: Report) -> None:
    """Loads an assembled image into Podman or Docker, unless it is there."""
    with store.building(report) as draft:
        if not engines.has_image(engine, store.image(image.digest).id_in(engine)):
            report(f"Loading the image into {engine}")
            _write(store, image, draft / "image.tar")
            engine_id = engines.load(engine, draft / "image.tar", image.digest, archive.tag_of(image.digest))
            store.record_engine_id(image.digest, engine, engine_id)


def save(store: ImageStore, image: Image, path: Path, *, engine: str | None) -> None:
    """Writes an image to an archive. `engine` must have the image if the store does not."""
    partial = path.with_name(f"{path.name}.partial")
    try:
        if image.root is None and engine is not None:
            engines.save(engine, image.digest, partial)
        else:
            _write(store, image, partial)
        partial.replace(path)
    except OSError as error:
        raise RunnerError(f"Cannot write {path}: {error.strerror}.") from error
    finally:
        if partial.exists():
            partial.unlink()


def load(store: ImageStore, path: Path, into: Sequence[str], report: Report) -> Image:
    """Reads an archive that `save` wrote. An image that the store cannot hold goes into the engines `into`."""
    with store.building(report) as draft:
        config, tag, unpacked = archive.read_archive(path, draft / ROOT)
        digest, built_for = archive.digest_of(config), json.loads(config).get("architecture")
        if built_for != (own := layout.architecture(platform.machine())):
            raise RunnerError(f"The image in {path} is for {built_for}, but this machine is {own}.")
        if unpacked:
            return store.add(draft, digest, config)
    if not into:
        raise RunnerError(f"The image in {path} was built with --base, so it needs Podman or Docker. Neither works.")
    engine_ids = {}
    for engine in into:
        report(f"Loading the image into {engine}")
        engine_ids[engine] = engines.load(engine, path, digest, tag)
    # The tag shows which ID the machine that built the image reports as its digest.
    digest = next((own for own in engine_ids.values() if archive.tag_of(own) == tag), digest)
    with store.building(report):
        for engine, engine_id in engine_ids.items():
            store.record_engine_id(digest, engine, engine_id)
    return store.image(digest)


def prune(store: ImageStore, working: Sequence[str], report: Report, *, keep: Collection[str]) -> list[str]:
    """Deletes the store's other images, also from the engines `working`, and returns their digests.

    An image stays if an engine refuses to remove it.
    """
    deleted = []
    with store.building(report) as draft:
        for digest in sorted(set(store.digests()) - set(keep)):
            if any(engine_id in keep for engine_id in store.image(digest).engine_ids.values()):
                continue
            try:
                for engine in working:
                    engines.remove(engine, digest)
            except RunnerError as error:
                report(str(error))
            else:
                store.remove(draft, digest)
                deleted.append(digest)
    return deleted


def _check(templates: Mapping[str, Path], store: ImageStore, report: Report) -> None:
    check_templates(templates)
    for name, folder in templates.items():
        if store.folder.resolve().is_relative_to(folder.resolve()):
            raise RunnerError(f"The template {name} contains the folder for images, {store.folder}. Move one of them.")
        if left_out := left_out_of(folder):
            report(f"Leaving out of the template {name}: {', '.join(left_out)}")


def _node_for_assembly() -> Node:
    if not sys.platform.startswith("linux"):
        raise RunnerError(
            "Only a Linux machine can assemble the image from its own programs. Build it with Podman or Docker: "
            "`rota runner build-image --base node:26-bookworm-slim`."
        )
    return find_node()


def _assemble(
    store: ImageStore,
    draft: Path,
    *,
    node: Node,
    tools: Tools,
    templates: Mapping[str, Path],
    additions: Additions,
    report: Report,
) -> Image:
    assemble(draft / ROOT, node=node, tools=tools, templates=templates, additions=additions, report=report)
    report("Computing the digest")
    config = layout.image_config(archive.measure_layer(draft / ROOT)[0], platform.machine())
    return store.add(draft, archive.digest_of(config), config)


def _write(store: ImageStore, image: Image, path: Path) -> None:
    assert image.root is not None
    with path.open("wb") as file:
        archive.write_archive(image.root, store.config_of(image.digest), file.write)


def _fingerprint(*programs: Path) -> str:
    versions = [(path, path.stat().st_size, path.stat().st_mtime_ns) for path in programs]
    return hashlib.sha256(repr((versions, sha256_of(DATA.parent))).encode()).hexdigest()[:16]
