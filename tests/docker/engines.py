"""Docker engines for the tests. Each function yields or returns the variables that point a client at the engine."""

import atexit
import contextlib
import functools
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from rota.runners.workspaces import cgroups
from rota.runners.workspaces.io.cgroups import find_parents
from tests.integration.programs import run, until
from tests.pages import ROOT
from tests.postgres_servers import unavailable

OWN_ENGINE = "ROTA_DEV_DOCKER_HOST"
PROGRAMS = ("dockerd", "containerd", "runc", "iptables", "ip", "unshare")
PLUGINS = ("buildx", "compose")


@functools.cache
def shared_engine():
    """The engine that ROTA_DEV_DOCKER_HOST names, or else a private one that lasts as long as this process."""
    if not (address := os.environ.get(OWN_ENGINE)):
        stack = contextlib.ExitStack()
        atexit.register(stack.close)
        return stack.enter_context(private_engine())
    _require_client()
    environ = {"DOCKER_HOST": address}
    done = run(["docker", "version"], folder=ROOT, environ=environ)
    assert done.status == 0, f"{OWN_ENGINE} names no working engine: {done.err}"
    return environ


@contextlib.contextmanager
def private_engine():
    """A new, empty engine, which has no route to this machine's network."""
    _require_client()
    if missing := [name for name in PROGRAMS if not shutil.which(name)]:
        unavailable("dockerd", f"a private Docker engine needs {', '.join(missing)}")
    if os.geteuid() != 0:
        unavailable("dockerd", "a private Docker engine needs root")
    if find_parents().keys() != set(cgroups.V1_CONTROLLERS):
        unavailable("cgroup1", "a private Docker engine needs a writable cgroup v1")
    with contextlib.ExitStack() as stack:
        # The path of a socket must be short, so this is not one of pytest's folders.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rota-docker-")))
        environ = {"DOCKER_HOST": f"unix://{folder}/docker.sock", "DOCKER_CONFIG": str(_client_config(folder))}
        log = stack.enter_context(tempfile.TemporaryFile())
        argv = [sys.executable, "-m", "tests.docker.supervisor", folder]
        supervisor = stack.enter_context(
            subprocess.Popen(argv, cwd=ROOT, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True)
        )
        stack.callback(supervisor.terminate)

        def answers():
            assert supervisor.poll() is None, os.pread(log.fileno(), 1 << 20, 0).decode()
            return run(["docker", "version"], folder=ROOT, environ=environ).status == 0

        until(answers, "the private Docker engine answers")
        yield environ


def require_plugin(name, environ):
    """Skips the test unless Docker's client has this plugin."""
    if run(["docker", name, "version"], folder=ROOT, environ=environ).status != 0:
        unavailable(name, f"docker-{name} is not installed")


def _require_client():
    if not shutil.which("docker"):
        unavailable("docker", "Docker's client is not installed")


def _client_config(folder):
    """Returns a configuration with the plugins on PATH, and without the developer's builders and credentials."""
    config = folder / "client"
    (config / "cli-plugins").mkdir(parents=True)
    (config / "config.json").write_text("{}")  # Podman reads it too, and fails without it.
    for name in PLUGINS:
        if program := shutil.which(f"docker-{name}"):
            (config / f"cli-plugins/docker-{name}").symlink_to(program)
    return config
