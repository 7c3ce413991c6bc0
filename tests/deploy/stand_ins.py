"""Builds the base images that deploy/ names, so that an engine without a network can follow the manual.

Like the official images, they are Debian 13. They have conda-forge's Python and Debian's PostgreSQL 17. Their apt and
pip install from folders in the image, which this machine's apt and pip have filled.
"""

import shutil
import sys
import tomllib

from tests.integration.programs import run
from tests.pages import ROOT
from tests.postgres_servers import unavailable

STAGES = {"python:3.15-slim": "python", "postgres:18": "postgres"}
PATH = "/usr/local/bin:/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
SLOW_S = 1200
LOCAL_REPOSITORY = """
    mkdir -p /srv/debs/partial && cd /srv/debs
    apt-get install --yes --download-only --no-install-recommends -o Dir::Cache::Archives=$PWD \
        postgresql-17 ffmpeg
    apt-ftparchive packages . >Packages
    echo "deb [trusted=yes] file:$PWD ./" >/etc/apt/sources.list
    rm /var/lib/apt/lists/*_*
"""


def build_stand_ins(folder, engine):
    """Adds the images to an engine, given its client's variables. `folder` is created and removed."""
    if not (shutil.which("mmdebstrap") and shutil.which("micromamba")):
        unavailable("mmdebstrap", "mmdebstrap or micromamba is not installed")

    def call(*argv):
        done = run(argv, folder=folder, environ=engine | {"PYTHONWARNINGS": ""}, timeout_s=SLOW_S)
        assert done.status == 0, done.out + done.err

    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    shutil.copytree(ROOT / "tests/deploy/base_images", folder)
    try:
        # Its mounts and processes end with these namespaces.
        call(
            "unshare",
            "--mount",
            "--pid",
            "--mount-proc",
            "--kill-child",
            "env",
            f"TMPDIR={folder}",
            "mmdebstrap",
            "--mode=root",
            "--variant=apt",
            "--include=apt-utils,ca-certificates,netbase,tzdata",
            f"""--customize-hook=chroot "$1" sh -ec '{LOCAL_REPOSITORY}'""",
            "trixie",
            "debian.tar",
        )
        call("docker", "import", f"--change=ENV PATH={PATH}", "debian.tar", "debian:trixie-slim")
        call(
            "micromamba",
            "create",
            "--quiet",
            "--yes",
            f"--prefix={folder}/python",
            "--relocate-prefix=/opt/python",
            "--override-channels",
            "--channel=conda-forge",
            "python=3.15",
        )
        call(
            sys.executable,
            "-m",
            "pip",
            "download",
            "--dest=wheels",
            "--python-version=3.15",
            "--only-binary=:all:",
            f"--constraint={ROOT}/constraints.txt",
            *project["project"]["dependencies"],
            *project["build-system"]["requires"],
        )
        for name, stage in STAGES.items():
            call("docker", "build", "--file=Containerfile", f"--target={stage}", f"--tag={name}", ".")
    finally:
        shutil.rmtree(folder)
