"""Assembles the root folder of an image from this Linux machine's programs. It needs no root and no image registry."""

import hashlib
import shutil
import stat
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from rota.errors import RunnerError
from rota.runners.media.io.tools import Tools
from rota.runners.workspaces.image import layout
from rota.runners.workspaces.image.io.additions import Additions
from rota.runners.workspaces.image.io.commands import SLOW_S, Report, output_of
from rota.runners.workspaces.image.io.programs import Node, RootFolder
from rota.runners.workspaces.image.io.templates import DATA, copy_project, copy_templates, has_packages, sha256_of
from rota.runners.workspaces.runtime import TEMPLATES

FREE_BYTES_MIN: Final = 16 * 1024 * 1024
"""With less left after an installation, files may be cut short: npm reports success even if the disk is full."""


def assemble(
    path: Path, *, node: Node, tools: Tools, templates: Mapping[str, Path], additions: Additions, report: Report
) -> None:
    """Creates the root folder at `path`.

    Raises:
        RunnerError: A program cannot be copied, or npm cannot install the packages.
    """
    root = RootFolder(path)
    for folder in layout.FOLDERS:
        root.at(folder).mkdir()
    for inside, target in layout.LINKS.items():
        root.link(inside, target)
    for inside, text in layout.FILES.items():
        root.at(inside).write_text(text)

    report(f"Copying {node.program}, {tools.ffmpeg} and the shell tools, with their libraries")
    root.add_tools()
    root.add_node(node)
    root.add_program("ffmpeg", tools.ffmpeg)
    root.add_program("ffprobe", tools.ffprobe)
    _add(additions, root, report)

    report("Installing the packages of the default template")
    copy_templates(templates, root.at(TEMPLATES))
    _install(node, DATA / "packages", root, layout.PACKAGES, check=True)
    root.at(layout.PACKAGES_SHA256).write_text(sha256_of(DATA / "packages"))
    for name, project in templates.items():
        if has_packages(project):
            report(f"Installing the packages of the template {name}")
            packages = f"{layout.TEMPLATE_PACKAGES}/{name}/node_modules"
            _install(node, project, root, packages)
            # Absolute, because the link is copied into workspaces.
            root.at(f"{TEMPLATES}/{name}/node_modules").symlink_to(packages)
    _set_modes(path)


def _add(additions: Additions, root: RootFolder, report: Report) -> None:
    for program in dict.fromkeys(additions.programs):
        if program.is_dir():
            report(f"Copying everything in {program}, with its libraries")
            root.add_program_folder(program)
        else:
            report(f"Copying {program} and its libraries. If it needs the files beside it, name its folder instead.")
            root.add_program(program.name, program)
    for font in additions.fonts:
        content = font.read_bytes()
        # Different fonts can have the same file name.
        root.at(f"{layout.ADDED_FONTS}/{hashlib.sha256(content).hexdigest()[:8]}-{font.name}").write_bytes(content)


def _install(node: Node, project: Path, root: RootFolder, inside: str, *, check: bool = False) -> None:
    npm = (node.program, node.npm / "bin/npm-cli.js", "--no-update-notifier")
    with tempfile.TemporaryDirectory(dir=root.path.parent) as folder:
        copy = Path(folder, "project")
        copy_project(project, copy)
        if (project / ".npmrc").is_file():
            shutil.copyfile(project / ".npmrc", copy / ".npmrc")
        _clean_install(npm, copy, failure=f"npm cannot install the packages of {project / 'package.json'}")
        if shutil.disk_usage(copy).free < FREE_BYTES_MIN:
            raise RunnerError(f"The disk of {root.path.parent.parent} is full. An image needs about 1 GB.")
        if check:
            # The compiled parts are optional packages, which npm skips silently if it cannot download or write them.
            failure = "The packages do not run. Check the network and the free disk space, and build again"
            output_of(*npm, "run", "--silent", "check", failure=failure, cwd=copy)
        # It names the registry, which would make the digest depend on the machine's mirror.
        (copy / "node_modules/.package-lock.json").unlink(missing_ok=True)
        (copy / "node_modules").rename(root.at(inside))
    root.add_libraries_below(inside)


def _clean_install(npm: tuple[str | Path, ...], folder: Path, *, failure: str) -> None:
    """Runs `npm ci`, which needs no network if npm's cache has every package."""
    options = ("--ignore-scripts", "--install-links", "--include=dev", "--include=optional", "--no-audit", "--no-fund")
    try:
        output_of(*npm, "ci", *options, "--prefer-offline", failure=failure, cwd=folder, timeout_s=SLOW_S)
    except RunnerError as error:
        if "ETARGET" not in str(error):
            raise
        # npm found no such version, but its cached list of versions can be older than the lock file.
        output_of(*npm, "ci", *options, "--prefer-online", failure=failure, cwd=folder, timeout_s=SLOW_S)


def _set_modes(root: Path) -> None:
    """Makes everything readable for the image's user, whatever the umask is."""
    for path in (root, *root.rglob("*")):
        mode = path.lstat().st_mode
        if not stat.S_ISLNK(mode):
            path.chmod(0o755 if mode & stat.S_IXUSR else 0o644)
