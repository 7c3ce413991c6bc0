"""The container image runs every service as process 1, without root, capabilities or a writable root file system."""

import contextlib
import json
import shutil
import uuid

import pytest

from rota.io.net.loopback import free_port
from tests.deploy.health_ports import WAIT_S, until_status
from tests.deploy.images import built_image, podman, podman_argv
from tests.faults.proxy import Proxy
from tests.integration.programs import run, run_rota, until
from tests.pages import ROOT

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1200)]

SECRET_FILES = {".env", ".env.production", "program.env"}
JOBS = """

import asyncio
import os
import subprocess


@app.job(isolation="process")
def leave_orphan(ctx):
    return int(subprocess.check_output(["sh", "-c", "sleep 0.1 >/dev/null & echo $!"]))


# A coroutine, because even a forced stop waits for a thread.
@app.job
async def wait_for_file(ctx):
    while not os.path.exists("/shared/go"):
        await asyncio.sleep(0.05)
    return "finished"
"""
FACTS = """
import importlib.machinery, json, os, pwd

# An import compiles a module whose bytecode is missing or out of date.
loader, compiled = importlib.machinery.SourceFileLoader, []
source_to_code = loader.source_to_code
loader.source_to_code = lambda self, *args, **more: compiled.append(self.path) or source_to_code(self, *args, **more)
import asyncio, aiohttp, rota.cli.main, shop

print(json.dumps({
    "user": [os.getuid(), os.getgid(), pwd.getpwuid(os.getuid()).pw_name],
    "folder": os.getcwd(),
    "files": os.listdir(),
    "writable": [path for path in ("/", "/app", "/opt/rota", os.environ["HOME"]) if os.access(path, os.W_OK)],
    "compiled on import": compiled,
}))
"""


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    """The example program with two more jobs, built from files that only their owner can read."""
    folder = tmp_path_factory.mktemp("image")
    program = shutil.copytree(ROOT / "deploy/example", folder / "program")
    with (program / "shop.py").open("a") as file:
        file.write(JOBS)
    (program / "shop.py").chmod(0o600)
    for name in SECRET_FILES:
        (program / name).write_text("ROTA_DSN=secret\n")
    config = program / "exec.toml"
    config.write_text(config.read_text().replace("0.0.0.0", "127.0.0.1"))
    with built_image(folder, program) as name:
        yield name


@pytest.fixture
def tcp_dsn(migrated_dsn):
    with Proxy(migrated_dsn) as proxy:
        yield proxy.dsn


class Container:
    def __init__(self, name, health_port):
        self.name = name
        self.health_port = health_port

    def exec(self, *argv):
        return run(podman_argv("exec", self.name, *argv), folder=ROOT, timeout_s=WAIT_S)

    def until_probe_passes(self, which):
        until(lambda: self.exec("rota", "probe", which).status == 0, f"the probe {which} passes", timeout_s=WAIT_S)

    def until_reaped(self, pid):
        """A zombie keeps its entry in /proc."""
        script = f"while [ -e /proc/{int(pid)} ]; do sleep 0.1; done"
        assert self.exec("sh", "-c", script).status == 0

    def terminate(self):
        podman("kill", "--signal=TERM", self.name)

    def status(self):
        return int(podman("wait", self.name))


@contextlib.contextmanager
def started(image, *args, options=(), **variables):
    name = f"rota-test-{uuid.uuid4().hex}"
    variables["ROTA_HEALTH_PORT"] = free_port()
    try:
        podman(
            "run",
            "--detach",
            f"--name={name}",
            "--pull=never",
            "--network=host",
            "--log-driver=k8s-file",
            "--read-only",
            "--read-only-tmpfs=false",
            "--tmpfs=/tmp",
            "--cap-drop=ALL",
            "--security-opt=no-new-privileges",
            *(f"--env={key}={value}" for key, value in variables.items()),
            *options,
            image,
            *args,
        )
        yield Container(name, variables["ROTA_HEALTH_PORT"])
    finally:
        logs = run(podman_argv("logs", name), folder=ROOT)
        print(logs.out, logs.err)
        podman("rm", "--force", "--time=0", "--ignore", name)


def test_the_image_has_an_unprivileged_user_and_compiled_code(image):
    facts = json.loads(podman("run", "--rm", "--network=none", "--entrypoint=python", image, "-B", "-c", FACTS))
    assert facts["user"] == [10001, 10001, "rota"]
    assert facts["folder"] == "/app"
    assert "shop.py" in facts["files"] and SECRET_FILES.isdisjoint(facts["files"])
    assert facts["writable"] == ["/tmp"]
    assert facts["compiled on import"] == []


def test_the_image_has_the_time_zones_that_its_base_lacks(image):
    script = "import time, zoneinfo; print(time.timezone, zoneinfo.ZoneInfo('Asia/Calcutta'))"
    options = ("--rm", "--network=none", "--env=TZ=US/Central", "--entrypoint=python")
    assert podman("run", *options, image, "-c", script) == "21600 Asia/Calcutta"


def test_a_worker_runs_jobs_and_drains_on_sigterm(image, tcp_dsn, migrated_dsn, psql, tmp_path):
    def add(*args):
        done = run_rota(["jobs", "add", *args], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
        assert done.status == 0, done.err

    def result_of(kind, state="done"):
        query = f"SELECT coalesce(result::text, 'none') FROM rota.jobs WHERE kind = '{kind}' AND state = '{state}'"
        return until(lambda: psql(migrated_dsn, query), f"{kind} is {state}", timeout_s=WAIT_S)

    add("greet", '"Ada"')
    add("leave_orphan")
    add("wait_for_file")
    tmp_path.chmod(0o755)
    with started(image, options=[f"--volume={tmp_path}:/shared:ro"], ROTA_DSN=tcp_dsn, ROTA_STOP_GRACE_S=600) as worker:
        until_status(worker.health_port, "/readyz")
        worker.until_probe_passes("ready")
        assert result_of("greet") == '"Hello, Ada!"'
        worker.until_reaped(result_of("leave_orphan"))
        result_of("wait_for_file", "leased")

        worker.terminate()
        until_status(worker.health_port, "/readyz", 503)
        assert worker.exec("rota", "probe", "ready").status == 1
        worker.until_probe_passes("live")
        (tmp_path / "go").touch()
        assert worker.status() == 0
        assert result_of("wait_for_file") == '"finished"'


def test_the_other_services_reap_orphans_and_stop_on_sigterm(image, tcp_dsn, tmp_path):
    credential = run_rota(["runner", "credential"], folder=tmp_path, environ={"ROTA_DSN": tcp_dsn}).out.strip()
    port = free_port()
    commands = {
        f"gateway --port {port}": {"ROTA_DSN": tcp_dsn, "ROTA_GATEWAY_KEY": "k" * 32, "ROTA_GATEWAY_TOKEN": "token"},
        "console --port 0": {"ROTA_DSN": tcp_dsn},
        "execserver --port 0": {},
        "runner run --pool": {"ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{port}", "ROTA_RUNNER_CREDENTIAL": credential},
    }
    with contextlib.ExitStack() as stack:
        services = {}
        for command, variables in commands.items():
            services[command] = stack.enter_context(started(image, *command.split(), **variables))
            until_status(services[command].health_port, "/readyz")
        for command, service in reversed(services.items()):
            service.until_reaped(service.exec("sh", "-c", "sleep 0.1 >/dev/null 2>&1 & echo $!").out)
            service.terminate()
            assert service.status() == 0, command
