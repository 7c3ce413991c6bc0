"""The pytest plugin that points Celery's tests at the system's worker and records their outcomes."""

import contextlib
import functools
import json
import os
import signal
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Final

import pytest
from celery import Celery
from celery.app.control import Inspect
from celery.contrib.testing import worker

from tools.celery_suite.config import SYSTEM, configure_test_apps

START_TIMEOUT_S: Final = 45.0  # all systems start at once
TEST_TIMEOUT_S: Final = 65.0  # just above the tests' own 60 s, whose error some of them expect
OVERTIME_S: Final = 5.0  # for each subtest and teardown that follows a timeout


def pytest_configure(config: pytest.Config) -> None:
    configure_test_apps()
    if SYSTEM.worker == "embedded":
        worker.start_worker = functools.partial(worker.start_worker, ping_task_timeout=START_TIMEOUT_S)
    else:
        worker.start_worker = external_worker
    # There is one worker, so a broadcast need not wait for further replies.
    Inspect.__init__ = functools.partialmethod(Inspect.__init__, limit=1)
    config.pluginmanager.register(Recorder(Path(os.environ["CELERY_SUITE_OUTCOMES"])))


@contextlib.contextmanager
def external_worker(app: Celery, **_options: object) -> Iterator[None]:
    """Replaces the embedded worker of `celery_session_worker`, and waits until the external one runs a task."""
    try:
        app.tasks["celery.ping"].delay().get(timeout=START_TIMEOUT_S)
    except Exception as error:
        pytest.exit(f"The worker did not run a first task: {error!r}")
    yield


@pytest.fixture(scope="session", autouse=True)
def _worker(celery_session_worker: object) -> None:
    """Starts the worker before the first test, because some tests rely on it without requesting its fixture."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol() -> Generator[None, object, object]:
    """Limits a test's duration. The timer of pytest-timeout fires only once, so the next subtest could hang."""
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail(f"Timeout after {TEST_TIMEOUT_S:g} s"))
    signal.setitimer(signal.ITIMER_REAL, TEST_TIMEOUT_S, OVERTIME_S)
    try:
        return (yield)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


class Recorder:
    """Keeps a JSON file with the status and reason of every selected test."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._outcomes: dict[str, tuple[str, str]] = {}

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._outcomes = {item.nodeid: ("not run", "") for item in session.items}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self._outcomes[report.nodeid][0] == "failed":
            return  # The first failure of a phase or a subtest decides.
        if report.passed:  # Some tests take minutes by design, so each passing subtest restarts the timeout.
            signal.setitimer(signal.ITIMER_REAL, TEST_TIMEOUT_S, OVERTIME_S)
        if report.failed:
            crash = getattr(report.longrepr, "reprcrash", None)
            self._outcomes[report.nodeid] = ("failed", crash.message if crash else report.longreprtext)
        elif isinstance(report.longrepr, tuple):
            self._outcomes[report.nodeid] = ("skipped", report.longrepr[2].removeprefix("Skipped: "))
        elif report.skipped:
            self._outcomes[report.nodeid] = ("xfailed", report.wasxfail)
        elif report.when == "call":
            self._outcomes[report.nodeid] = ("passed", "")

    def pytest_runtest_logfinish(self) -> None:
        draft = self._path.with_suffix(".tmp")  # The parent process reads the file to show progress.
        draft.write_text(json.dumps(self._outcomes, indent=1))
        draft.replace(self._path)
