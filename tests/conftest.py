"""Fixtures for all tests: databases on real PostgreSQL servers.

dsn                         a fresh, empty database on the default server, the PostgreSQL that Rota itself would choose
migrated_dsn                the same with Rota's schema
any_dsn, any_migrated_dsn   the same on each major version of PostgreSQL that this machine has
psql                        runs SQL on a DSN and returns the rows as lines
"""

import asyncio
import fcntl
import gc
import os
import signal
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
from rota.io.process import prctl
from tests.delays import delay_statements
from tests.order import rank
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
from tests.quick import is_quick
from tests.stages import covered, save_passed

# A shell starts background programs with SIGINT ignored, and nohup with SIGHUP ignored. The programs under test would
# inherit that, but must receive both signals. A handler, unlike SIG_IGN, is not inherited.
signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)


# Without ROTA_DSN, Rota falls back to these variables: no test may reach a developer's own database.
for name in [name for name in os.environ if name == "DATABASE_URL" or name.startswith("PG")]:
    del os.environ[name]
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

HERE = Path(__file__).parent
PROCESSES_MIN = 4
"""Tests mostly wait for programs and servers, so a machine with few cores can run more processes than it has cores."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="only the tests for the edit loop; see tests/quick.py")
    parser.addoption("--delays", metavar="SEED", help="delay SQL statements at random; see tests/delays.py")
    parser.addoption("--save-passed", type=Path, metavar="FILE", help="write the IDs of the tests that pass to a file")
    parser.addoption("--except-passed", type=Path, metavar="FILE", help="leave those tests out; see tests/stages.py")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """A quick run does not even import the other files. Files named on the command line always run."""
    if config.option.quick and collection_path.match("test_*.py") and collection_path.is_relative_to(HERE):
        return not is_quick(collection_path.relative_to(HERE).as_posix()) or None
    return None


def pytest_configure(config: pytest.Config) -> None:
    """Leaves the order of files to `tests.order`. pytest-xdist would sort them by number of tests, not by duration."""
    config.option.loadscopereorder = False


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """Returns the number of processes for `-n auto`."""
    return max(PROCESSES_MIN, psutil.cpu_count(logical=False) or 1)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Files that take long come first. A quick run leaves out slow tests and all servers but the default."""
    left_out = set(filter(is_slow, items)) if config.option.quick else set()
    if config.option.except_passed:
        left_out |= covered(config.option.except_passed, items)
    if left_out:
        config.hook.pytest_deselected(items=list(left_out))
        items[:] = [item for item in items if item not in left_out]
    items.sort(key=lambda item: rank(item.path.relative_to(HERE).as_posix()))


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter", config: pytest.Config) -> None:
    if config.option.save_passed and not hasattr(config, "workerinput"):
        save_passed(config.option.save_passed, terminalreporter.stats.get("passed", []))


def is_slow(item: pytest.Item) -> bool:
    values = item.callspec.params.values() if hasattr(item, "callspec") else ()
    on_other_server = any(isinstance(value, str) and value in ALL_SERVERS[1:] for value in values)
    return on_other_server or item.get_closest_marker("slow") is not None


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
def no_subreaper() -> Iterator[None]:
    """A test that runs a supervisor makes this process a subreaper, which would adopt the orphans of later tests."""
    yield
    if prctl._prctl is not None:
        prctl._prctl(prctl.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


@pytest.fixture(autouse=True)
def random_delays(request: pytest.FixtureRequest) -> None:
    if seed := request.config.option.delays:
        delay_statements(request.getfixturevalue("monkeypatch"), Random(seed + request.node.nodeid))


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
