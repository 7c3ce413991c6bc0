"""Downloads Celery's tests, and runs the servers, the worker and pytest for each system."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

from rota.io.net.loopback import free_port
from rota.io.postgres.embedded.server import EmbeddedPostgres
from tools.celery_suite.systems import SYSTEMS

ROOT: Final = Path(__file__).parents[2]
FILES: Final = ("t/integration/test_canvas.py", "t/integration/test_tasks.py")
APP: Final = "tools.celery_suite.worker_app:app"
CONCURRENCY: Final = "1"  # as in Celery's own fixture: some tests rely on the order of tasks
WORKERS: Final = {
    "celery": ("celery", "-A", APP, "worker", "-l", "info", "--without-mingle", "--without-gossip"),
    "rota": ("rota", "worker", APP),
}
STOP_TIMEOUT_S: Final = 10.0  # an idle worker exits in a few seconds

Outcomes = dict[str, Sequence[str]]
"""The status and the reason of each test, by its pytest id."""


@dataclass(frozen=True, slots=True)
class Run:
    """The running processes of one system."""

    worker: subprocess.Popen[bytes] | None
    tests: subprocess.Popen[bytes]

    def is_running(self) -> bool:
        return self.tests.poll() is None and (self.worker is None or self.worker.poll() is None)


def read_outcomes(path: Path) -> Outcomes:
    return dict(json.loads(path.read_text())) if path.exists() else {}


def download_tests(version: str) -> Path:
    """Returns a cached folder with the tests of Celery's source package, but without its copy of the library."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "rota-celery-suite"
    name = f"celery-{version}"
    if not (cache / name).exists():
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as folder:
            pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--no-binary", "celery"]
            subprocess.run([*pip, "--dest", folder, f"celery=={version}"], check=True)  # noqa: S603
            with tarfile.open(Path(folder, f"{name}.tar.gz")) as archive:
                wanted = [item for item in archive if item.name.startswith((f"{name}/t/", f"{name}/pyproject.toml"))]
                archive.extractall(folder, wanted, filter="data")
            Path(folder, name).rename(cache / name)
    return cache / name


@contextlib.contextmanager
def start_system(system: str, *, source: Path, logs: Path, keyword: str) -> Iterator[Run]:
    """Starts the tests of one system on private servers, and stops all its processes on exit."""
    outcomes = logs / f"{system}.json"
    outcomes.unlink(missing_ok=True)
    port = free_port()
    # The caller's settings could point the tests, which purge queues, at a real broker or database.
    env = {name: value for name, value in os.environ.items() if not name.startswith(("CELERY_", "ROTA_", "PYTEST_"))}
    env |= {
        "CELERY_SUITE_SYSTEM": system,
        "CELERY_SUITE_OUTCOMES": str(outcomes),
        "REDIS_HOST": "127.0.0.1",
        "REDIS_PORT": str(port),
        "TEST_BROKER": f"redis://127.0.0.1:{port}",
        "TEST_BACKEND": f"redis://127.0.0.1:{port}",
        "PYTHONPATH": os.pathsep.join([str(ROOT), str(source)]),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "WORKER_LOGLEVEL": "INFO",  # Some tests read the embedded worker's log.
    }
    with contextlib.ExitStack() as stack:

        def start(name: str, *command: str) -> subprocess.Popen[bytes]:
            return stack.enter_context(_process(command, cwd=source, env=env, log=logs / f"{system}.{name}.log"))

        start("redis", "redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "")
        with redis.Redis("127.0.0.1", port, retry=Retry(ConstantBackoff(0.1), retries=100)) as client:
            client.ping()
        if SYSTEMS[system].on_rota:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rota-celery-suite-")))
            folder.chmod(0o711)  # The server may run as another user.
            env["ROTA_DSN"] = stack.enter_context(EmbeddedPostgres(folder / "postgres", fsync=False)).dsn
            migrate = [sys.executable, "-m", "rota", "migrate", "up"]
            subprocess.run(migrate, cwd=source, env=env, stdout=subprocess.DEVNULL, check=True)  # noqa: S603
        command = WORKERS.get(SYSTEMS[system].worker)
        worker = start("worker", sys.executable, "-m", *command, "-c", CONCURRENCY) if command else None
        plugins = ["-p", "celery.contrib.pytest", "-p", "tools.celery_suite.plugin", "-p", "no:cacheprovider"]
        options = ["-v", "--tb=short", "--durations=20", "-o", "xfail_strict=false", "-k", keyword]
        if worker is None:
            options.append(f"--log-file={logs / system}.worker.log")
        yield Run(worker, start("pytest", sys.executable, "-m", "pytest", *plugins, *options, *FILES))


@contextlib.contextmanager
def _process(
    command: Sequence[str], *, cwd: Path, env: Mapping[str, str], log: Path
) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output:
        process = subprocess.Popen(  # noqa: S603
            command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0
        )
    try:
        yield process
    finally:
        try:
            process.send_signal(signal.SIGINT)  # On this signal, pytest still prints its tracebacks.
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(STOP_TIMEOUT_S)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
