"""Builds deploy/Containerfile with Podman, without a network.

The base image consists of this interpreter, a shell and a few programs. Its pip installs from wheels that are packed
from this environment's packages.
"""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import uuid
import zipfile
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.tags import sys_tags

from tests.integration.programs import run
from tests.pages import ROOT
from tests.postgres_servers import unavailable
from tests.workspace_image import podman_config

PROGRAMS = ("sh", "cat", "chmod", "chown", "mkdir", "sleep", "wc")
NOT_IN_BASE = {"site-packages", "dist-packages", "test", "tests", "idlelib", "lib2to3", "tkinter"}
BASE_PYTHON = Path(sys.executable).resolve()
BUILD_S_MAX = 900


def podman_argv(*args):
    return ["env", f"CONTAINERS_CONF={podman_config()}", "podman", *map(str, args)]


def podman(*args, timeout_s=120):
    """Runs Podman, and returns its output."""
    done = run(podman_argv(*args), folder=ROOT, timeout_s=timeout_s)
    assert done.status == 0, done.out + done.err
    return done.out.strip()


@contextlib.contextmanager
def built_image(folder, program):
    """Builds Rota's image, adds the program in the folder `program`, and yields the name. Removes all afterwards."""
    if not shutil.which("podman") or run(podman_argv("info"), folder=ROOT).status != 0:
        unavailable("podman", "Podman is not installed, or `podman info` fails")
    base, rota, final = (f"localhost/rota-test-{uuid.uuid4().hex}" for _ in range(3))
    wheels = folder / "wheels"
    wheels.mkdir()
    for distribution in required_by("rota", "hatchling").values():
        if distribution.name != "rota":
            pack_wheel(distribution, wheels)
    pack_base(folder / "base.tar")
    variables = (f"PATH={BASE_PYTHON.parent}:/bin", "PIP_NO_INDEX=1", "PIP_FIND_LINKS=/wheels")
    build = (
        "build",
        "--pull=never",
        "--network=none",
        "--layers=false",
        "--force-rm",
        f"--volume={wheels}:/wheels:ro",
    )
    try:
        podman("import", *(f"--change=ENV {variable}" for variable in variables), folder / "base.tar", base)
        podman(
            *build,
            "-f",
            "deploy/Containerfile",
            f"--build-arg=BASE_IMAGE={base}",
            "-t",
            rota,
            ".",
            timeout_s=BUILD_S_MAX,
        )
        podman(*build, f"--build-arg=BASE_IMAGE={rota}", "-t", final, program, timeout_s=BUILD_S_MAX)
        yield final
    finally:
        podman("rmi", "--force", "--ignore", final, rota, base)
        (folder / "base.tar").unlink()
        shutil.rmtree(wheels)


def required_by(*names):
    """Returns these installed distributions and all that they require, by name."""
    found, pending = {}, list(names)
    while pending:
        distribution = metadata.distribution(pending.pop())
        if distribution.name not in found:
            found[distribution.name] = distribution
            requirements = map(Requirement, distribution.requires or ())
            pending += [each.name for each in requirements if not each.marker or each.marker.evaluate({"extra": ""})]
    return found


def pack_wheel(distribution, folder):
    tags = re.findall(r"^Tag: (\S+)", distribution.read_text("WHEEL"), flags=re.MULTILINE)
    tag = next(tag for tag in map(str, sys_tags()) if tag in tags)
    name = re.sub(r"[-.]", "_", distribution.name)
    with zipfile.ZipFile(folder / f"{name}-{distribution.version}-{tag}.whl", "w", strict_timestamps=False) as wheel:
        for file in distribution.files:
            if file.parts[0] != ".." and file.suffix != ".pyc":
                wheel.write(file.locate(), file)


def pack_base(archive):
    """Writes a root file system. It lacks the bytecode of asyncio only: compiling all of it would slow the build."""
    stdlib = Path(sysconfig.get_path("stdlib")).resolve()
    programs = {f"/bin/{name}": shutil.which(name) for name in PROGRAMS}
    programs |= {BASE_PYTHON: BASE_PYTHON, BASE_PYTHON.with_name("python3"): BASE_PYTHON}
    linked = [*programs.values(), *stdlib.glob("lib-dynload/*.so")]
    listing = subprocess.run(["ldd", *linked], capture_output=True, text=True, check=False).stdout
    libraries = {Path(path) for path in re.findall(r"(/\S+) \(0x", listing)}
    # Binary wheels may rely on these, and Debian keeps the wheels of ensurepip outside the standard library.
    system = next(path.parent for path in libraries if path.name == "libc.so.6")
    for name in ("libgcc_s", "libstdc++", "libpthread", "libdl", "librt", "libutil"):
        libraries |= set(system.glob(f"{name}.so.?"))
    others = [*libraries, *Path("/usr/share/python-wheels").glob("*.whl")]

    def readable(member):
        member.mode |= 0o444
        parts = Path(member.name).parts[len(stdlib.parts) - 1 :]
        left_out = NOT_IN_BASE.intersection(parts) or re.search(r"asyncio/__pycache__|/config-3|\.opt-", member.name)
        return None if left_out else member

    with tarfile.open(archive, "w", dereference=True) as tar:
        tar.add(stdlib, filter=readable)
        for target, source in (programs | {path: path for path in others}).items():
            tar.add(source, os.path.normpath(target))
        for name, kind, mode in (
            ("tmp", tarfile.DIRTYPE, 0o1777),
            ("etc/passwd", tarfile.REGTYPE, 0o644),
            ("etc/group", tarfile.REGTYPE, 0o644),
        ):
            member = tarfile.TarInfo(name)
            member.type, member.mode = kind, mode
            tar.addfile(member)
