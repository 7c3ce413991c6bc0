"""Runs the programs of the releases with an exec server, a gateway, runners and workers, through `rota`."""

import json
import shutil
import tempfile
from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest
from packaging.version import Version

from bench.report import NotMeasured
from bench.upgrade.deployment import LAST_RELEASE, RELEASES, extract_release
from tests.integration.programs import ROTA, run, run_rota, running, until
from tests.postgres_servers import unavailable

HERE = Path(__file__).parent
VERSIONS = tuple(sorted((file.parent.name for file in HERE.glob("*/database.sql")), key=Version))
"""The recorded releases. The last one is missing from `RELEASES` while it is the version of this checkout."""
NEXT = HERE / "next"
"""The programs of the coming release, which its recording moves to its folder."""
RELEASE = HERE / VERSIONS[0]
SOURCES = HERE.parents[1] / "build" / "releases"
"""All tests share the extracted releases, because compiling one takes several seconds."""
CURRENT = "current"
"""This checkout, in place of a version."""
TOKEN = "token-of-the-compatibility-tests"

on_both_releases = pytest.mark.parametrize("worker", [CURRENT, pytest.param(LAST_RELEASE, marks=pytest.mark.ci)])
"""Repeats a test with a worker of the last release, which must understand the rows that an upgrade has converted."""


class Deployment(ExitStack):
    """A working folder and a database. Leaving the block kills the processes that it started."""

    def __init__(self, folder, dsn):
        super().__init__()
        folder.mkdir(exist_ok=True)
        for file in (*HERE.glob("[0-9]*/*.py"), *NEXT.glob("*.py"), RELEASE / "exec.toml"):
            shutil.copy(file, folder)
        self.folder, self.dsn = folder, dsn
        self.environ = {
            "ROTA_DSN": dsn,
            "ROTA_KEEP_DAYS": "3650",  # retention must not remove the recorded jobs, however old they are
            "ROTA_KEEP_FAILED_DAYS": "3650",
            "ROTA_GATEWAY_AUDIT_DAYS": "36500",
            "ROTA_WEBHOOK_KEEP_DAYS": "3650",
            "ROTA_EXEC_TOKEN": TOKEN,
            "ROTA_GATEWAY_TOKEN": TOKEN,
            "ROTA_GATEWAY_KEY": TOKEN,
            "ROTA_GATEWAY_NAMES": "127.0.0.1",
            "ROTA_OBJECTS": "folder:objects",
            "ROTA_RUNNER_STATE": "desktop",
            "ROTA_RUNNER_NAME": "studio",
            "ROTA_RUNNER_SCRATCH": "runner-scratch",
            "ROTA_RUNNER_FLOOR_MIB": "0",
            "ROTA_LOG_FORMAT": "json",
        }

    def rota(self, *args):
        return run_rota(args, folder=self.folder, environ=self.environ)

    def json(self, *args):
        done = self.rota(*args, "--json")
        assert done.out, done
        return json.loads(done.out)

    def call(self, program, function):
        """Calls a function of a program in a new process, and returns what it printed."""
        done = run([ROTA[0], program, function], folder=self.folder, environ=self.environ)
        assert done.status == 0, done.err
        return done.out.strip()

    def sql(self, query):
        with psycopg.connect(self.dsn) as conn:
            return conn.execute(query).fetchall()

    def job_ids(self, condition):
        return [str(job_id) for (job_id,) in self.sql(f"SELECT id FROM rota.jobs WHERE {condition} ORDER BY id")]

    def wait_until(self, condition):
        until(lambda: self.sql(f"SELECT {condition}")[0][0], condition)

    def start(self, name, *args, **environ):
        program = running([*ROTA, *args], folder=self.folder, environ=self.environ | environ, name=name)
        return self.enter_context(program)

    def start_exec_server(self, *args):
        server = self.start("exec", "execserver", *args, "--port", "0")
        self.environ["ROTA_EXEC_ADDRESSES"] = _address(server, "exec server at ")
        return server

    def start_gateway(self, port):
        url = f"http://127.0.0.1:{port}"
        self.environ |= {
            "ROTA_GATEWAY_URL": url,
            "ROTA_OBJECTS_URL": f"{url}/objects",
            "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{port}",
        }
        gateway = self.start("gateway", "gateway", "--port", str(port))
        gateway.says("gateway at")
        return gateway

    def start_console(self):
        """Starts the console and returns its URL."""
        return _address(self.start("console", "console", "--port", "0"), "console at ").rstrip("/")

    def start_pool_runner(self, credential, *args):
        environ = {"ROTA_RUNNER_CREDENTIAL": credential, "ROTA_RUNNER_STATE": "pool", "ROTA_RUNNER_NAME": "pool-1"}
        return self.start("pool", "runner", "run", "--pool", *args, **environ)


def restore(version, folder, dsn):
    """Returns a deployment with the stored data of a release, not upgraded yet."""
    with psycopg.connect(dsn) as conn:
        conn.execute((HERE / version / "database.sql").read_bytes())
    shutil.copytree(HERE / version / "stored", folder)
    for path in folder.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)  # git does not keep the modes
    return Deployment(folder, dsn)


def each_release(*, since):
    """Runs a test with each `release` from this one on: with the last one in CI, and with the others in the soak."""
    earlier = [each for each in RELEASES if Version(since) <= Version(each) < Version(LAST_RELEASE)]
    cases = [pytest.param(each, marks=pytest.mark.soak) for each in earlier]
    return pytest.mark.parametrize("release", [*cases, pytest.param(LAST_RELEASE, marks=pytest.mark.ci)])


def environ_of(version):
    """Returns the variables with which a process runs a release: `site.worker(**environ_of("0.7.0"))`."""
    return {} if version == CURRENT else {"PYTHONPATH": str(source_of(version))}


def use_release(site, version):
    """Makes the processes that a site starts from now on run a release."""
    site.environ.pop("PYTHONPATH", None)
    site.environ |= environ_of(version)


def upgrade(site):
    """Runs `rota migrate up` with this checkout, which the site's next processes run too."""
    use_release(site, CURRENT)
    done = site.rota("migrate", "up")
    assert done.status == 0, done.err


def source_of(version):
    """Returns the entry for PYTHONPATH that selects a release. Skips the test without git's history."""
    folder = SOURCES / RELEASES[version]
    if not folder.exists():
        SOURCES.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=SOURCES) as scratch:
            try:
                source = extract_release(Path(scratch, "release"), RELEASES[version])
            except NotMeasured as error:
                unavailable("history", str(error))
            try:
                source.rename(folder)
            except OSError:
                if not folder.exists():  # Otherwise another test process was faster.
                    raise
    return folder


def _address(program, prefix):
    return program.says(prefix).partition(prefix)[2].split()[0].removesuffix(":")
