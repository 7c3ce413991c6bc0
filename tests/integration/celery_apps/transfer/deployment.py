"""Runs `program.py` on one broker, and reports what its workers do."""

import json
import sys
import time
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from uuid import uuid4

import psycopg
from celery import Celery
from click.testing import CliRunner

from rota.cli.main import app as cli
from rota.contrib.celery.messages import queue_name
from tests.integration.celery_apps.rig import CELERY
from tests.integration.programs import ROTA, WAIT_S, run, running, until

CONF = {
    "accept_content": ["json", "pickle", "yaml"],
    "task_queue_max_priority": 9,
    "broker_transport_options": {"sep": ":", "priority_steps": list(range(10)), "polling_interval": 0.05},
}
DUE = """SELECT id FROM rota.jobs WHERE finished_at IS NULL AND run_after <= now() AND queue = ANY (%s)
         AND NOT rota.is_paused(kind, tenant, queue, now())"""


class Deployment:
    def __init__(self, folder, url, backend=None, *, topics=False, **conf):
        self.folder, self.url = folder, url
        folder.mkdir()
        (folder / "shop.py").write_text(Path(__file__).with_name("program.py").read_text())
        (folder / "events").touch()
        conf = CONF | {"broker_url": url, "result_backend": backend} | conf
        self.environ = {"SHOP_CONF": json.dumps(conf), "PYTHONWARNINGS": "ignore", "C_FORCE_ROOT": "1"}
        if topics:
            self.environ["SHOP_TOPICS"] = "1"
        self.app = Celery(set_as_current=False, fixups=[])
        self.app.conf.update(conf | {"result_backend": None})
        self._node = f"{folder.name}@test"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.app.close()

    def send(self, calls):
        (self.folder / "backlog.json").write_text(json.dumps(calls))
        done = run([sys.executable, "shop.py"], folder=self.folder, environ=self.environ, timeout_s=600)
        assert done.status == 0, done.err

    def rota(self, *arguments):
        done = CliRunner().invoke(cli, [*arguments, "--dsn", self.url], catch_exceptions=False)
        assert done.exit_code == 0, done.output

    def sql(self, text, *args):
        """Returns the first column of a statement's rows."""
        dsn = self.url.replace("rota://", "postgresql://").rpartition("priority_order")[0].rstrip("?&")
        with psycopg.connect(dsn) as conn:
            return [row[0] for row in conn.execute(text, args)]

    def transfer(self, destination, *flags, **environ):
        command = [*ROTA, "transfer", self.url, destination, *flags]
        done = run(command, folder=self.folder, environ=self.environ | environ, timeout_s=600)
        print(done.err)
        assert "Traceback" not in done.err
        return done

    @contextmanager
    def worker(self, queues="unused"):
        flags = ["-n", self._node, "-Q", queues, "-P", "solo", "--without-mingle", "--without-gossip", "-l", "info"]
        with running([*CELERY, "worker", *flags], folder=self.folder, environ=self.environ, name="worker") as worker:
            try:
                worker.says(" ready.")
                yield worker
            finally:
                print(worker.err[-3000:])

    def command(self, name, **arguments):
        """Returns the worker's reply to a remote control command."""
        (reply,) = self.app.control.broadcast(name, arguments, [self._node], reply=True, timeout=WAIT_S)
        return reply[self._node]

    def events(self):
        events = map(json.loads, (self.folder / "events").read_text().split("\n")[:-1])
        return [tuple(event) for event in events]

    def serve(self, queue):
        """Adds a queue to the worker. Returns the events up to when the queue and its follow-up tasks are done."""
        start = len(self.events())
        self.command("add_consumer", queue=queue)
        return self.drain(queue)[start:]

    def drain(self, *queues):
        """Sends last tasks until the worker runs nothing before them, and returns all events."""
        while True:
            start = len(self.events())
            for name in dict.fromkeys((*queues, "celery")):
                self._run_last(name)
            until(lambda: self._is_idle(queues), "the end of the due tasks")
            events = self.events()
            if all(event[1].startswith("last-") for event in events[start:]):
                return events

    def _is_idle(self, queues):
        """A retry that is due at once can start after a last task."""
        if not self.url.startswith("rota"):
            return all(due > time.time() for _, due in self.scheduled()) and not self.command("reserved")
        return not self.sql(DUE, list(map(queue_name, (*queues, "celery"))))

    def _run_last(self, queue):
        task_id, lowest = f"last-{uuid4()}", 9 if "redis" in self.url or "lowest_first" in self.url else 0
        self.app.send_task("work", task_id=task_id, queue=queue, priority=lowest, declare=[])
        until(lambda: any(event[1] == task_id for event in self.events()), f"the last task of {queue}")

    def scheduled(self):
        """Returns the ID and the Unix time of each task that the worker will run later."""
        tasks = self.command("scheduled")
        return sorted((one["request"]["id"], datetime.fromisoformat(one["eta"]).timestamp()) for one in tasks)
