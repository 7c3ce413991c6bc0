"""The Compose file is valid, and its commands and variables make a working system when they run as processes."""

import contextlib
import json
import re
import shlex
import shutil
import signal
import subprocess
import wave
from pathlib import PurePath

import pytest

from rota.io.net.loopback import free_port
from tests.deploy.health_ports import WAIT_S, until_status
from tests.integration.programs import ROTA, run, run_rota, running, until
from tests.pages import ROOT, blocks_of
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

SECRETS = ("POSTGRES_PASSWORD", "ROTA_EXEC_TOKEN", "ROTA_GATEWAY_KEY", "ROTA_GATEWAY_TOKEN")
SERVICES = ("gateway", "execserver", "runner", "console", "worker")
PAGE = ROOT / "docs/operations/deploying.md"


@pytest.fixture
def project(tmp_path):
    """A folder with the Compose file, and the .env that the manual's commands write."""
    if not shutil.which("docker-compose"):
        unavailable("compose", "docker-compose is not installed")
    if not shutil.which("openssl"):
        unavailable("openssl", "openssl is not installed")
    shutil.copy(ROOT / "deploy/compose.yaml", tmp_path)
    (script,) = (block.text for block in blocks_of(PAGE) if "openssl rand" in block.text)
    subprocess.run(["sh", "-ec", script.removeprefix("cd deploy\n")], cwd=tmp_path, check=True)
    return tmp_path


def config(project):
    # Rendering needs no daemon.
    environ = {"DOCKER_HOST": f"unix://{project}/none.sock", "COMPOSE_PROFILES": "commands"}
    return run(["docker-compose", "config", "--format=json"], folder=project, environ=environ)


def services_of(project):
    done = config(project)
    assert (done.status, done.err) == (0, "")
    return json.loads(done.out)["services"]


@pytest.mark.parametrize("name", SECRETS)
def test_a_secret_has_no_default(project, name):
    file = project / ".env"
    file.write_text(re.sub(f"{name}=.*", f"{name}=", file.read_text()))
    done = config(project)
    assert done.status != 0
    assert f"{name} is missing a value: set it in .env" in done.err


def test_the_containers_are_confined(project):
    assert (project / ".env").stat().st_mode & 0o077 == 0
    (project / "program.env").write_text("SHOP_KEY=secret\n")
    services = services_of(project)
    assert {port["host_ip"] for service in services.values() for port in service.get("ports", ())} == {"127.0.0.1"}
    for name in services.keys() - {"postgres"}:
        assert (services[name]["read_only"], services[name]["cap_drop"]) == (True, ["ALL"]), name
    for name, variables in (("execserver", {"ROTA_EXEC_TOKEN"}), ("runner", set())):
        assert not services[name]["networks"].keys() & services["postgres"]["networks"].keys()
        assert services[name]["environment"].keys() & {*SECRETS, "PGPASSWORD", "ROTA_DSN", "SHOP_KEY"} == variables
        assert not any("source" in volume for volume in services[name]["volumes"])


def test_any_version_of_postgres_keeps_its_data_in_the_named_volume(project):
    postgres = services_of(project)["postgres"]
    (volume,) = postgres["volumes"]
    folder = PurePath(postgres["environment"]["PGDATA"])
    assert (volume["source"], PurePath(volume["target"])) == ("postgres", folder.parent)
    assert folder.name != "data", "images before version 18 mount an anonymous volume there"


def test_a_service_shares_a_network_with_each_host_that_it_names(project):
    services = services_of(project)
    links = {
        (name, host)
        for name, service in services.items()
        for host in re.findall(r"\b([a-z]+):\d{4}\b", json.dumps(service["environment"]))
    }
    assert links >= {("worker", "postgres"), ("worker", "execserver"), ("worker", "gateway"), ("runner", "gateway")}
    for name, host in links:
        assert services[name]["networks"].keys() & services[host]["networks"].keys(), (name, host)


class Processes:
    """Translates services to processes on loopback: each host gets a free port, and each volume a folder."""

    def __init__(self, project, dsn):
        self.project = project
        self.folder = shutil.copytree(ROOT / "deploy/example", project / "app")
        ports = {name: str(free_port()) for name in SERVICES}
        self.health_ports = {name: str(free_port()) for name in SERVICES}
        self.port_options = {name: ["--port", ports[name]] for name in ("gateway", "execserver", "console")}
        self.replacements = {
            "postgresql://rota@postgres:5432/rota": dsn,
            "gateway:8760": f"127.0.0.1:{ports['gateway']}",
            "execserver:8750": f"127.0.0.1:{ports['execserver']}",
        }
        file = self.folder / "exec.toml"
        file.write_text(file.read_text().replace("0.0.0.0:8750", "127.0.0.1:0"))
        self.services = services_of(project)

    def args(self, name):
        command = [word.replace("0.0.0.0", "127.0.0.1") for word in self.services[name]["command"]]
        return command + self.port_options.get(name, [])

    def environ(self, name):
        service, replacements = self.services[name], dict(self.replacements)
        for volume in service.get("volumes", ()):
            folder = self.project / volume.get("source", name)
            folder.mkdir(exist_ok=True)
            replacements[volume["target"]] = str(folder)
        environ = dict(service["environment"])
        for old, new in replacements.items():
            environ = {key: value.replace(old, new) for key, value in environ.items()}
        assert "/var/lib/rota" not in "".join(environ.values()), f"{name} lacks a volume"
        if name in SERVICES:
            environ["ROTA_HEALTH_PORT"] = environ["ROTA_HEALTH_PORT"].replace("8790", self.health_ports[name])
        if "ROTA_GATEWAY_NAMES" in environ:
            environ["ROTA_GATEWAY_NAMES"] = environ["ROTA_GATEWAY_NAMES"].replace("gateway", "127.0.0.1")
        return environ

    def run(self, name, args):
        done = run([*ROTA, *args], folder=self.folder, environ=self.environ(name), timeout_s=WAIT_S)
        assert done.status == 0, done.out + done.err
        return done.out.strip()

    def is_healthy(self, name):
        form, program, *args = self.services[name]["healthcheck"]["test"]
        assert (form, program) == ("CMD", "rota")
        environ = {key: value for key, value in self.environ(name).items() if key.startswith("ROTA_")}
        return run_rota(args, folder=self.folder, environ=environ).status == 0


@pytest.mark.timeout(900)
def test_the_services_run_the_jobs_of_the_example(project, dsn):
    if not shutil.which("ffmpeg"):
        unavailable("ffmpeg", "ffmpeg is not installed")
    # The system works only if this setting reaches every service that uses the database.
    (project / "program.env").write_text("ROTA_SCHEMA=shop_jobs\n")
    system = Processes(project, dsn)

    def rota(command):
        return system.run("rota", shlex.split(command))

    system.run("migrate", system.args("migrate"))
    with (project / ".env").open("a") as file:
        file.write(f"ROTA_RUNNER_CREDENTIAL={rota('runner credential')}\n")
    system.services = services_of(project)
    with wave.open(str(system.folder / "talk.wav"), "wb") as recording:
        recording.setparams((1, 2, 8000, 0, "NONE", ""))
        recording.writeframes(bytes(16_000))
    rota("objects put talk.wav talk.wav")

    with contextlib.ExitStack() as stack:
        programs = {}
        for name in SERVICES:
            argv, environ = [*ROTA, *system.args(name)], system.environ(name)
            program = programs[name] = stack.enter_context(
                running(argv, folder=system.folder, environ=environ, name=name)
            )
            stack.callback(lambda program=program: print(program.out, program.err))
            until_status(system.health_ports[name], "/readyz")
            until(lambda name=name: system.is_healthy(name), f"{name} is healthy", timeout_s=WAIT_S)

        assert rota("""jobs add greet '"Ada"' --wait""") == '"Hello, Ada!"'
        assert rota("""jobs add count_words '"one two three"' --wait""") == "3"
        key = json.loads(rota("""jobs add convert '"talk.wav"' --wait"""))
        rota(f"objects get {key} talk.flac")
        assert (system.folder / "talk.flac").read_bytes().startswith(b"fLaC")

        for name, program in reversed(programs.items()):
            program.signal(signal.SIGTERM)
            assert program.status(timeout_s=WAIT_S) == 0, name
