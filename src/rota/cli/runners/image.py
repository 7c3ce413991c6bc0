"""`rota runner build-image` and `prune-images`: manage the image in which a runner's workspaces run."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated

import click

from rota.cli.options import Json, read_settings
from rota.cli.parameters import Option
from rota.errors import RunnerError
from rota.io import terminal
from rota.runners.media.io.tools import find_tools
from rota.runners.workspaces.image.io import build, engines
from rota.runners.workspaces.image.io.additions import Additions, find_fonts, find_program
from rota.runners.workspaces.image.io.store import CURRENT, ImageStore, find_image, store_of
from rota.runners.workspaces.runtime import Image
from rota.settings import path_of


def build_image(
    *,
    template: Annotated[
        list[str] | None,
        Option("--template", help="Add a template with its npm packages. Repeatable.", metavar="NAME=FOLDER"),
    ] = None,
    program: Annotated[
        list[str] | None,
        Option(
            "--program",
            help="Add a program of this machine, or a program's whole folder, such as /usr/lib/chromium. Repeatable.",
            metavar="PATH",
        ),
    ] = None,
    font: Annotated[
        list[str] | None,
        Option("--font", help="Add a font file, or all fonts in a folder. Repeatable.", metavar="PATH"),
    ] = None,
    base: Annotated[
        str | None,
        Option(
            "--base",
            help="Build with Podman or Docker on this image, such as node:26-bookworm-slim.",
            metavar="IMAGE",
        ),
    ] = None,
    save: Annotated[Path | None, Option("--save", help="Also write the image to an archive.", metavar="FILE")] = None,
    load: Annotated[
        Path | None,
        Option(
            "--load",
            help="Do not build: install the image from an archive.",
            metavar="FILE",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
        ),
    ] = None,
    as_json: Json = False,
) -> None:
    """Build the runtime image for workspaces, and print its digest.

    The image is assembled from this machine's Node.js and ffmpeg, and loaded into Podman and Docker where they work.
    Runners on this machine use it from their next start on.
    """
    templates = _templates(template or ())
    if load is not None and (templates or base is not None or save is not None):
        raise click.BadParameter("it cannot be combined with --template, --base or --save", param_hint="--load")
    if (program or font) and (base is not None or load is not None):
        raise click.BadParameter("they cannot be combined with --base or --load", param_hint="--program and --font")
    additions = Additions(
        programs=tuple(find_program(given) for given in program or ()),
        fonts=tuple(file for given in font or () for file in find_fonts(given)),
    )
    if save is not None:
        _check_archive_path(save, templates)
    settings = read_settings()
    store, working = store_of(settings), engines.working_engines(settings.runner_container)
    if load is not None:
        _report(f"Reading {load}")
        image = build.load(store, load, working, _report)
    elif base is None:
        image = build.build_from_machine(store, find_tools(settings.ffmpeg), templates, additions, _report)
    elif working:
        working = working[:1]
        image = build.build_on_base(store, working[0], base, templates, _report)
    else:
        raise RunnerError(
            "--base needs Podman or Docker. Check `podman info` or `docker info`, and that ROTA_RUNNER_CONTAINER "
            "allows them."
        )
    if image.root is not None:
        working = _load_into(working, store, image, required=settings.runner_container)
    with store.building(_report):
        store.record(CURRENT, image.digest)
    if save is not None:
        _report(f"Writing {save}")
        build.save(store, image, save, engine=next(iter(working), None))

    runtimes = [*working, *(["bubblewrap"] if image.root else [])]
    _report(f"The image is ready for {', '.join(runtimes)}.")
    if settings.runner_image not in (None, image.digest):
        _report("ROTA_RUNNER_IMAGE names another image. Change or unset it to use this one.")
    if as_json:
        terminal.print_json({"digest": image.digest, "root": image.root and str(image.root), "runtimes": runtimes})
    else:
        terminal.write(f"{image.digest}\n")


def prune_images(as_json: Json = False) -> None:
    """Delete old runtime images, also from Podman and Docker, and print their digests.

    The image that was built or loaded last stays, as does the one that ROTA_RUNNER_IMAGE names. First restart the
    runners that use an older one.
    """
    settings = read_settings()
    store = store_of(settings)
    keep = [image.digest for image in (store.recorded(CURRENT), find_image(settings)) if image is not None]
    deleted = build.prune(store, engines.working_engines(settings.runner_container), _report, keep=keep)
    if as_json:
        terminal.print_json({"deleted": deleted})
    elif deleted:
        terminal.write("".join(f"{digest}\n" for digest in deleted))
    else:
        _report(f"No image was deleted from {store.folder}.")


def _load_into(working: Sequence[str], store: ImageStore, image: Image, *, required: str) -> list[str]:
    """Returns the engines that have the image. A failure is an error only for the engine that the settings name."""
    if required in engines.ENGINES and required not in working:
        raise RunnerError(f"ROTA_RUNNER_CONTAINER is {required}, but `{required} info` fails. Install or start it.")
    loaded = []
    for engine in working:
        try:
            build.load_into(engine, store, image, _report)
            loaded.append(engine)
        except RunnerError as error:
            if engine == required:
                raise
            _report(str(error))
    return loaded


def _check_archive_path(save: Path, templates: Mapping[str, Path]) -> None:
    if save.is_dir() or not save.parent.is_dir():
        raise click.BadParameter(f"{save} must be a file in an existing folder", param_hint="--save")
    if any(save.resolve().is_relative_to(folder.resolve()) for folder in templates.values()):
        raise click.BadParameter(f"{save} is in a template, so the next image would contain it", param_hint="--save")


def _templates(given: Sequence[str]) -> dict[str, Path]:
    templates = {}
    for text in given:
        name, _, folder = text.partition("=")
        if not folder:
            raise click.BadParameter(f"use NAME=FOLDER, not {text!r}", param_hint="--template")
        if name in templates:
            raise click.BadParameter(f"the name {name} is given twice", param_hint="--template")
        templates[name] = path_of(folder).absolute()
    return templates


def _report(step: str) -> None:
    click.echo(step, err=True)
