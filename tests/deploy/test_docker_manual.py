"""The manual's `docker build`, `docker run` and `docker compose` commands work as they are written.

The engine is always a private one, because these commands replace images and volumes with common names.
"""

import json
import shutil
import wave
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import pytest

from tests.deploy.stand_ins import build_stand_ins
from tests.docker.engines import private_engine, require_plugin
from tests.integration.programs import run, until
from tests.pages import ROOT, blocks_of
from tests.postgres_servers import unavailable

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1800)]

PAGE = ROOT / "docs/operations/deploying.md"
COMMAND_S = 900
SERVICES = {"postgres", "worker", "console", "execserver", "gateway", "runner"}
GREETING = '"Hello, Ada!"'
OPEN_CONSOLE = "import urllib.request; print(urllib.request.urlopen('http://127.0.0.1:8770/').url)"


@dataclass(frozen=True)
class Shell:
    """Runs commands in a folder, and returns the output of those that succeed."""

    folder: Path
    environ: dict

    def __call__(self, command, *, stdin="", **variables):
        argv, environ = ["bash", "-ec", command], self.environ | variables
        done = run(argv, folder=self.folder, environ=environ, stdin=stdin, timeout_s=COMMAND_S)
        assert done.status == 0, f"{command}\n{done.out}{done.err}"
        return done.out.strip()


def manual_commands(start):
    """Returns the commands of the section on containers that start like this."""
    return [line for line in blocks_of(PAGE, heading="## Containers")[0].text.splitlines() if line.startswith(start)]


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A shell in a copy of the repository, after the manual's builds."""
    folder = tmp_path_factory.mktemp("docker") / "checkout"
    with private_engine() as engine:
        for plugin in ("buildx", "compose"):
            require_plugin(plugin, engine)
        build_stand_ins(folder.with_name("stand-ins"), engine)
        for name in ("src", "deploy"):
            shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("*.env"))
        for file in filter(Path.is_file, ROOT.iterdir()):
            shutil.copy(file, folder)
        shell = Shell(folder, engine)
        for command in manual_commands("docker build"):
            shell(command)
        yield shell
    shutil.rmtree(folder)


def test_the_worker_of_docker_run_completes_a_job_and_stops_cleanly(checkout):
    database = checkout("docker run --detach --env POSTGRES_USER=shop --env POSTGRES_PASSWORD=secret postgres:18")
    address = checkout(f"docker inspect --format '{{{{.NetworkSettings.Networks.bridge.IPAddress}}}}' {database}")
    dsn = f"postgresql://shop:secret@{address}/shop"
    checkout("docker run --rm --env ROTA_DSN shop migrate up --wait 120", ROTA_DSN=dsn)

    (command,) = manual_commands("docker run")
    worker = checkout(command, ROTA_DSN=dsn)
    assert checkout("""docker run --rm --env ROTA_DSN shop jobs add greet '"Ada"' --wait""", ROTA_DSN=dsn) == GREETING
    assert checkout(f"docker stop {worker} >/dev/null; docker wait {worker}") == "0"
    checkout(f"docker rm --force --volumes {worker} {database}")


@pytest.fixture
def compose(checkout):
    """A shell in `deploy`, after the manual's commands have started the system and run a job."""
    if not shutil.which("openssl"):
        unavailable("openssl", "openssl is not installed")
    secrets, start = blocks_of(PAGE, heading="## Compose")
    checkout(secrets.text)
    shell = Shell(checkout.folder / "deploy", checkout.environ)
    try:
        outputs = [shell(line, stdin="the password of ops\n") for line in start.text.splitlines()]
        assert outputs[-1] == GREETING
        yield shell
    finally:
        print(shell("docker compose logs --tail 50"))
        shell("docker compose down --volumes")


def healthy_services(compose):
    services = map(json.loads, compose("docker compose ps --format json").splitlines())
    return {service["Service"] for service in services if service["Health"] == "healthy"}


def test_compose_keeps_jobs_and_files_through_a_restart_and_stops_the_worker_first(compose):
    def rota(arguments):
        return compose(f"docker compose run --rm --volume $PWD/talk.wav:/talk.wav:ro rota {arguments}")

    def job_in(state, job_id):
        (job,) = json.loads(rota(f"jobs show {job_id} --json"))
        return job if job["state"] == state else None

    assert healthy_services(compose) == SERVICES
    with wave.open(str(compose.folder / "talk.wav"), "wb") as recording:
        recording.setparams((1, 2, 8000, 0, "NONE", ""))
        recording.writeframes(bytes(16_000))
    (compose.folder / "talk.wav").chmod(0o644)
    rota("objects put /talk.wav talk.wav")

    # Without a runner, this job is still running when the restart begins.
    compose("docker compose stop runner")
    job_id = json.loads(rota("""jobs add convert '"talk.wav"' --json"""))[0]["id"]
    until(lambda: job_in("leased", job_id), "the job is running")
    compose("docker compose restart")
    job = until(lambda: job_in("done", job_id), "the job is done")
    until(lambda: healthy_services(compose) == SERVICES, "all services are healthy")
    assert rota("""jobs add count_words '"one two three"' --wait""") == "3"
    # The network `host` is that of the engine, where the port is published.
    assert compose(f'docker run --rm --network host --entrypoint python shop -c "{OPEN_CONSOLE}"').endswith("/login")

    compose("docker compose stop")
    ended = {
        container["Config"]["Labels"]["com.docker.compose.service"]: container["State"]
        for container in json.loads(compose("docker inspect $(docker compose ps --all --quiet)"))
    }
    assert {state["ExitCode"] for state in ended.values()} == {0}
    order = sorted(SERVICES - {"console"}, key=lambda name: datetime.fromisoformat(ended[name]["FinishedAt"]))
    assert order[0] == "worker" and order.index("runner") < order.index("gateway") < order.index("postgres")

    compose("docker compose down && docker compose up --detach --wait")
    assert job_in("done", job_id)
    copy = f"rota objects get {job['result']} /tmp/talk.flac >&2 && head -c 4 /tmp/talk.flac"
    assert compose(f"docker compose exec worker sh -c '{copy}'") == "fLaC"
