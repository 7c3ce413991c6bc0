"""Fixtures for all tests: databases on real PostgreSQL servers.

dsn                         a fresh, empty database on the default server, the PostgreSQL that Rota itself would choose
migrated_dsn                the same with Rota's schema
any_dsn, any_migrated_dsn   the same on each major version of PostgreSQL that this machine has
psql                        runs SQL on a DSN and returns the rows as lines
seed                        a seed for random choices: fixed, except in the soak tests
"""

import asyncio
import fcntl
import gc
import os
import secrets
import signal
import sys
from collections.abc import Generator, Iterator
from contextlib import suppress
from pathlib import Path
from random import Random

import hypothesis
import psutil
import pytest

from rota.io.logs.log import configured_structlog
from rota.io.postgres.database import Target
from rota.io.postgres.migrate import up
from rota.io.process.system import prctl
from rota.settings import django_setting
from tests.delays import delay_statements
from tests.postgres_servers import (
    ALL_SERVERS,
    DEFAULT_SERVER,
    PostgresServers,
    Psql,
    Server,
    fast_folder,
    run_psql,
    server_binaries,
)

# A shell starts background programs with SIGINT ignored, and nohup with SIGHUP ignored. The programs under test would
# inherit that, but must receive both signals. A handler, unlike SIG_IGN, is not inherited.
signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)


# Without ROTA_DSN, Rota falls back to these variables: no test may reach a developer's own database.
for name in [name for name in os.environ if name == "DATABASE_URL" or name.startswith("PG")]:
    del os.environ[name]
# Nor may a test reach a Docker engine that it has not been given. See tests/docker/engines.py.
os.environ["DOCKER_HOST"] = "unix:///dev/null"
os.environ.pop("DOCKER_CONTEXT", None)
# Some tests run pytest on a project of their own, which would spend seconds on importing this plugin.
os.environ["PYTEST_ADDOPTS"] = "-p no:schemathesis -p no:langsmith_plugin"
# By default hypothesis fails a test whose examples are slow to generate or run, which depends on the machine's load.
# It would also draw other examples in each run.
hypothesis.settings.register_profile(
    "rota", deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow], derandomize=True
)
hypothesis.settings.load_profile("rota")

# An assertion in a helper module also shows the values that it compared.
pytest.register_assert_rewrite("tests.integration", "tests.faults")

pytest_plugins = ["tests.selection"]

PROCESSES_MIN = 4
"""Tests mostly wait for programs and servers, so a machine with few cores can run more processes than it has cores."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--delays", metavar="SEED", help="delay SQL statements at random; see tests/delays.py")


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """Returns the number of processes for `-n auto`."""
    return max(PROCESSES_MIN, psutil.cpu_count(logical=False) or 1)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keeps the garbage collector from scanning the modules and tests, which live as long as the process."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(10_000)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Lets one process at a time import a test file, so that only the first compiles it and its imports."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        with suppress(OSError):  # some file systems have no such locks
            fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def prepare(dsn: str) -> None:
    """Migrates the template database of `migrated_dsn`. It is called once per server, in the main thread."""
    asyncio.run(up(Target(dsn)))


@pytest.fixture(autouse=True)
def unconfigured_structlog() -> Iterator[None]:
    """Undoes a test's structlog configuration, which would keep Rota's events from the `caplog` of later tests."""
    was_configured = configured_structlog() is not None
    yield
    if not was_configured and (structlog := configured_structlog()) is not None:
        structlog.reset_defaults()


@pytest.fixture(autouse=True)
def unconfigured_django() -> Iterator[None]:
    """Undoes a test's Django settings, with which the workers of later tests would act as those of a Django project."""
    was_loaded = django_setting.is_loaded()
    yield
    if not was_loaded and django_setting.is_loaded():
        conf = sys.modules["django.conf"]
        conf.settings._wrapped = conf.empty


@pytest.fixture(autouse=True)
def no_subreaper() -> Iterator[None]:
    """A test that runs a supervisor makes this process a subreaper, which would adopt the orphans of later tests."""
    yield
    if prctl._prctl is not None:
        prctl._prctl(prctl.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


@pytest.fixture(autouse=True)
def random_delays(request: pytest.FixtureRequest) -> None:
    if seed := request.config.option.delays:
        delay_statements(request.getfixturevalue("monkeypatch"), Random(seed + request.node.nodeid))


@pytest.fixture
def seed(request: pytest.FixtureRequest) -> int:
    """ROTA_DEV_SEED if it is set. Otherwise a new seed in a soak test, and always the same in all others."""
    drawn = secrets.randbelow(10**9) if request.node.get_closest_marker("soak") else 1
    chosen = int(os.environ.get("ROTA_DEV_SEED") or drawn)
    print(f"ROTA_DEV_SEED={chosen}")
    return chosen


@pytest.fixture(scope="session")
def fast_place() -> Iterator[Path]:
    """A folder for this test run, in memory if there is room. It is deleted at the end."""
    with fast_folder() as place:
        yield place


@pytest.fixture(scope="session")
def postgres_servers(fast_place: Path) -> Iterator[PostgresServers]:
    """All servers of this run, by name."""
    servers = PostgresServers(fast_place / "servers", prepare=prepare)
    try:
        yield servers
    finally:
        servers.stop()


@pytest.fixture(scope="session", params=ALL_SERVERS)
def server(request: pytest.FixtureRequest, postgres_servers: PostgresServers) -> Server:
    """Each server in turn."""
    return postgres_servers.get(request.param)


@pytest.fixture(scope="session")
def default_server(postgres_servers: PostgresServers) -> Server:
    """The PostgreSQL that Rota itself would choose: any version from 14 on, installed or from the wheel."""
    return postgres_servers.get(DEFAULT_SERVER)


@pytest.fixture(scope="session")
def psql() -> Psql:
    """Runs SQL: `psql(dsn, "SELECT …")` returns the rows as lines."""
    binaries = server_binaries(DEFAULT_SERVER)
    return lambda dsn, command: run_psql(binaries, dsn, command)


@pytest.fixture
def dsn(default_server: Server) -> Iterator[str]:
    """A fresh, empty database on the default server."""
    with default_server.database() as address:
        yield address


@pytest.fixture
def any_dsn(server: Server) -> Iterator[str]:
    """A fresh, empty database on each server in turn."""
    with server.database() as address:
        yield address


@pytest.fixture
def migrated_dsn(default_server: Server) -> Iterator[str]:
    """A fresh database on the default server with Rota's schema."""
    with default_server.database(template=default_server.template()) as address:
        yield address


@pytest.fixture
def any_migrated_dsn(server: Server) -> Iterator[str]:
    """A fresh database on each server in turn with Rota's schema."""
    with server.database(template=server.template()) as address:
        yield address


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Escapes lone surrogates in captured output, because pytest-xdist sends reports as UTF-8."""
    report = yield
    report.sections = [(name, text.encode(errors="backslashreplace").decode()) for name, text in report.sections]
    return report
