"""Three `celery worker` processes on one broker, which can be stopped, killed and cut off."""

import itertools
import json
import shutil
import sys
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import psutil
from celery import Celery

from tests.integration.programs import WAIT_S, running

WORKERS, SLOTS = 3, 2
SHARED_QUEUES = ("mail", "reports")


@dataclass(frozen=True, slots=True)
class Setup:
    """The settings that stay the same during a run."""

    pool: str
    prefetch_multiplier: int
    results_in_rota: bool
    queue_order: str
    recovery_s: int = 10

    @property
    def window(self):
        return SLOTS * self.prefetch_multiplier


SETUPS = [
    Setup(*values)
    for values in itertools.product(("prefork", "threads"), (4, 1), (True, False), ("priority", "round_robin"))
]


class Cluster(ExitStack):
    """The workers, and an app that sends them tasks. Leaving the block kills the workers."""

    def __init__(self, broker, setup, *, backend, folder, links):
        super().__init__()
        self.broker, self.setup, self.folder = broker, setup, folder
        self.conf = {
            "result_backend": backend,
            "worker_prefetch_multiplier": setup.prefetch_multiplier,
            "broker_transport_options": {"queue_order_strategy": setup.queue_order},
        }
        folder.mkdir()
        shutil.copy(Path(__file__).with_name("program.py"), folder)
        (folder / "events").touch()
        self.app = self.enter_context(Celery(set_as_current=False, fixups=[]))
        self.app.conf.update(self.conf | broker.conf(broker.socket_folder))
        self.workers = [Worker(self, number, links / f"{broker.name}{number}") for number in range(WORKERS)]

    def events(self):
        return [json.loads(line) for line in (self.folder / "events").read_text().split("\n")[:-1]]


class Worker:
    """One worker and its successors. It serves the shared queues, and has the queues `high` and `low` to itself.

    It reaches the broker's socket through a symbolic link, so that it can be kept from connecting.
    """

    def __init__(self, cluster, number, link):
        self._cluster, self._link, self._starts = cluster, link, itertools.count()
        self.name, self.high, self.low = f"worker{number}@test", f"high{number}", f"low{number}"
        self.allow_connections()

    def start(self):
        cluster = self._cluster
        queues = ",".join([self.high, self.low, *SHARED_QUEUES])
        command = [sys.executable, "-m", "celery", "--app=program", "worker", "--without-mingle", "--without-gossip"]
        command += ["-l", "info", "-n", self.name, "-P", cluster.setup.pool, "-c", str(SLOTS), "-Q", queues]
        environ = {
            "PROGRAM_CONF": json.dumps(cluster.conf | cluster.broker.conf(self._link)),
            "ROTA_RECOVERY_S": str(cluster.setup.recovery_s),
            "PYTHONWARNINGS": "default",
        }
        name = f"{self.name}-{next(self._starts)}"
        self.program = cluster.enter_context(running(command, folder=cluster.folder, environ=environ, name=name))
        self.program.says(" ready.")

    def terminate_all(self):
        """Sends SIGTERM to the main process and then to all others, as systemd does."""
        main = psutil.Process(self.program.pid)
        for process in [main, *main.children(recursive=True)]:
            with suppress(psutil.NoSuchProcess):
                process.terminate()

    def command(self, name, queue):
        """Sends a remote control command, and waits for the reply."""
        send = getattr(self._cluster.app.control, name)
        # On Redis, waiting for a reply fails on a pooled connection that an outage has closed.
        with self._cluster.app.connection_for_write() as connection:
            replies = send(queue, destination=[self.name], reply=True, timeout=WAIT_S, connection=connection)
        assert replies, f"no reply to {name}"

    def refuse_connections(self):
        self._link.unlink()

    def allow_connections(self):
        self._link.symlink_to(self._cluster.broker.socket_folder)
