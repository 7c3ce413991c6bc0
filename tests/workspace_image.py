"""Fixtures for tests that run containers. Import the ones that a test file uses.

workspace_image    the default runtime image, as an `Image` with a root folder
runtime_environ    for Podman, bubblewrap and Docker in turn: the variables with which a runner uses that image

The image is built once per content and kept in the temp folder, where all test processes and later runs find it.
Older images are deleted, from Podman too, when no other test process is using that folder.
"""

import fcntl
import functools
import os
import resource
import shutil
import sys
import tempfile
from pathlib import Path

import pytest

from rota.runners.media.io.tools import find_tools
from rota.runners.workspaces.image.io import build, engines
from rota.runners.workspaces.image.io.store import ImageStore
from tests.docker.engines import shared_engine
from tests.postgres_servers import unavailable

DOCKER = pytest.param("docker", marks=pytest.mark.soak)
RUNTIMES = ("podman", "bubblewrap", DOCKER)
STORE = ImageStore(Path(tempfile.gettempdir()) / f"rota-test-image-{os.getuid()}")


def _report(progress):
    """Writes to stderr, because tests read the stdout of their subprocesses, which use this module too."""
    print(progress, file=sys.stderr)


@functools.cache
def default_image():
    """Returns the default image, or skips the test if this machine cannot build it."""
    if not (shutil.which("node") and shutil.which("npm")):
        unavailable("node", "Node.js and npm are not installed")
    STORE.folder.mkdir(exist_ok=True)
    in_use = os.open(STORE.folder / "in-use", os.O_CREAT | os.O_RDWR)  # It stays open until this process ends.
    try:
        fcntl.flock(in_use, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        pass
    else:
        _keep_only(build.build_once(STORE, find_tools(), _report))
    finally:
        fcntl.flock(in_use, fcntl.LOCK_SH)
    return build.build_once(STORE, find_tools(), _report)


def _keep_only(image):
    if STORE.digests() != [image.digest]:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("CONTAINERS_CONF", str(podman_config()))
            build.prune(STORE, engines.working_engines("podman"), _report, keep=[image.digest])


@functools.cache
def podman_config():
    """Returns a containers.conf that also works without systemd and without the right to raise resource limits."""
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    runtime = 'runtime = "runc"\n' if shutil.which("runc") else ""
    STORE.folder.mkdir(exist_ok=True)
    with tempfile.NamedTemporaryFile("w", dir=STORE.folder, delete=False) as file:
        file.write(
            f'[containers]\ndefault_ulimits = ["nofile={files}:{files}", "nproc=4096:4096"]\n'
            f'[engine]\n{runtime}cgroup_manager = "cgroupfs"\nevents_logger = "file"\n'
        )
    return Path(file.name).replace(STORE.folder / "containers.conf")


def environ_for(runtime):
    """Returns the variables with which a runner uses the default image in a runtime, or skips the test."""
    return dict(_environ_for(runtime))


@functools.cache
def _environ_for(runtime):
    if runtime == "podman" and not shutil.which("podman"):
        unavailable("podman", "Podman is not installed")
    if runtime == "bubblewrap" and not shutil.which("bwrap"):
        unavailable("sandbox", "bubblewrap is not installed")
    engine = shared_engine() if runtime == "docker" else {}
    image = default_image()
    environ = engine | {
        "ROTA_RUNNER_CONTAINER": runtime,
        "ROTA_RUNNER_IMAGE": image.digest,
        "ROTA_RUNNER_IMAGE_STORE": str(STORE.folder),
    }
    if runtime == "podman":
        environ |= {"ROTA_RUNNER_PODMAN_MIN": "4.3", "CONTAINERS_CONF": str(podman_config())}
    if runtime in engines.ENGINES:
        with pytest.MonkeyPatch.context() as patch:
            configure_client(environ, patch)
            if not engines.working_engines(runtime):
                unavailable(runtime, f"`{runtime} info` fails")
            build.load_into(runtime, STORE, image, _report)
    return environ


def configure_client(environ, monkeypatch):
    """Sets those variables of `environ_for` that Podman's or Docker's client reads from the real environment."""
    for name, value in environ.items():
        if not name.startswith("ROTA_"):
            monkeypatch.setenv(name, value)


@pytest.fixture(scope="session")
def workspace_image():
    """The default runtime image."""
    return default_image()


@pytest.fixture(params=RUNTIMES)
def runtime_environ(request):
    """The variables for each runtime in turn. In this process, they also need `configure_client`."""
    return environ_for(request.param)
