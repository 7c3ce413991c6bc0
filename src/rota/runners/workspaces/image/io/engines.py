"""Loads images into Podman and Docker, and builds the Containerfile with them."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from rota.errors import RunnerError
from rota.runners.workspaces.image import layout
from rota.runners.workspaces.image.io.archive import REPOSITORY, tag_of
from rota.runners.workspaces.image.io.commands import SLOW_S, output_of
from rota.runners.workspaces.image.io.templates import DATA, copy_project, copy_templates, has_packages, sha256_of

ENGINES: Final = ("podman", "docker")
STDERR: Final = 2


def working_engines(choice: str) -> list[str]:
    """Returns the engines that answer on this machine, among those that the setting `runner_container` allows."""
    return [name for name in ENGINES if choice in ("auto", name) and shutil.which(name) and _succeeds(name, "info")]


def has_image(engine: str, digest: str) -> bool:
    """Whether an engine has an image."""
    return _succeeds(engine, "image", "inspect", digest)


def load(engine: str, archive: Path, digest: str, tag: str) -> str:
    """Loads the archive of the image with this digest and tag into an engine, and returns the engine's ID for it."""
    output_of(engine, "load", "--input", archive, failure=f"{engine} cannot load the image", timeout_s=SLOW_S)
    # Docker's containerd image store identifies an image by its manifest, not by its configuration.
    return digest if has_image(engine, digest) else _id_of(engine, tag)


def remove(engine: str, digest: str) -> None:
    """Removes an image from an engine, if it is there. Raises `RunnerError` if a container uses it."""
    if has_image(engine, tag_of(digest)):
        output_of(engine, "rmi", tag_of(digest), failure=f"{engine} cannot remove the image {digest}")


def save(engine: str, digest: str, archive: Path) -> None:
    """Writes an image of an engine to an archive."""
    failure = f"{engine} cannot save the image"
    output_of(engine, "save", "--output", archive, tag_of(digest), failure=failure, timeout_s=SLOW_S)


def build_on(engine: str, base: str, templates: Mapping[str, Path], *, scratch: Path) -> str:
    """Builds the Containerfile on a base image, and returns the digest. The engine's output goes to stderr."""
    command, draft = _build_command(engine), f"{REPOSITORY}:draft-{os.getpid()}"
    with tempfile.TemporaryDirectory(dir=scratch) as folder:
        context = Path(folder)
        (context / "hosts").write_text(layout.FILES["/etc/hosts"])
        (context / "hosts").chmod(0o644)
        copy_project(DATA / "packages", context / "packages")
        copy_templates(templates, context / "templates")
        (context / "projects").mkdir()
        for name, project in templates.items():
            if has_packages(project):
                copy_project(project, context / "projects" / name)
        argv = [*command, "--file", str(DATA / "Containerfile"), "--build-arg", f"BASE={base}"]
        argv += ["--build-arg", f"PACKAGES_SHA256={sha256_of(DATA / 'packages')}"]
        argv += ["--force-rm", "--tag", draft, str(context)]
        if subprocess.run(argv, stdin=subprocess.DEVNULL, stdout=STDERR, check=False).returncode != 0:  # noqa: S603
            raise RunnerError(f"{engine} cannot build the image on {base}. Its output above gives the reason.")
    digest = _id_of(engine, draft)
    output_of(engine, "tag", digest, tag_of(digest), failure=f"{engine} cannot name the image")
    output_of(engine, "rmi", draft, failure=f"{engine} cannot rename the image")
    return digest


def _build_command(engine: str) -> list[str]:
    """Returns the command with which an engine builds the Containerfile. Raises `RunnerError` if it has none."""
    if engine == "podman":
        return [engine, "build", "--layers=false"]  # Otherwise each step leaves an unnamed image.
    # Docker would fall back to its legacy builder, which fails at `RUN --mount` and leaves the earlier steps' images.
    command = ["env", "DOCKER_BUILDKIT=1", engine, "build"]
    output_of(*command, "--help", failure="--base needs Docker's buildx plugin. Install it, or use Podman")
    return command


def _id_of(engine: str, name: str) -> str:
    found = output_of(engine, "image", "inspect", "--format", "{{.Id}}", name, failure=f"{engine} has no image {name}")
    return "sha256:" + found.removeprefix("sha256:")


def _succeeds(*argv: str) -> bool:
    with contextlib.suppress(RunnerError):
        output_of(*argv, failure="")
        return True
    return False
