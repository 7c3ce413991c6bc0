"""Runs `shop.py` on real workers, and sends it tasks by name from the test's process."""

import json
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlencode

import psutil
import psycopg
from celery import Celery
from psycopg.rows import namedtuple_row

from tests.integration.programs import ROTA, WAIT_S, run, running, until

CELERY = (sys.executable, "-m", "celery", "--app=shop:app")
SWITCH = {"broker_transport": "rota.contrib.celery:Transport", "result_backend": "rota.contrib.celery:Backend"}


def url_of(dsn, **parameters):
    """Returns the broker URL of a database."""
    url = "rota://" + dsn.partition("://")[2]
    return url + ("&" if "?" in url else "?") * bool(parameters) + urlencode(parameters)


class Shop:
    """The application with further code and settings. Its old broker's URL leads nowhere."""

    @classmethod
    def on_url(cls, folder, dsn, code="", **conf):
        """Returns the application with a `rota://` URL as its only setting, and without ROTA_DSN."""
        conf = {"broker_transport": None, "broker_url": url_of(dsn), "result_backend": url_of(dsn)} | conf
        folder.mkdir(exist_ok=True)
        shop = cls(folder, dsn, code, **conf)
        del shop.environ["ROTA_DSN"]
        shop.app.conf.update({"broker_transport_options": {}} | conf)
        return shop

    def __init__(self, folder, dsn, code="", **conf):
        self.folder, self.dsn = folder, dsn
        (folder / "shop.py").write_text(Path(__file__).with_name("shop.py").read_text() + code)
        (folder / "events").touch()
        conf = SWITCH | {"broker_url": "redis://127.0.0.1:1"} | conf
        self.environ = {"ROTA_DSN": dsn, "SHOP_CONF": json.dumps(conf), "PYTHONWARNINGS": "default"}
        self.app = Celery(set_as_current=False, fixups=[])
        self.app.conf.update(conf | {"broker_url": dsn, "broker_transport_options": {"priority_order": "lowest_first"}})

    def __enter__(self):
        self.app.set_current()
        return self

    def __exit__(self, *_):
        self.app.close()

    def worker(self, *flags, name="worker", **environ):
        return self._started([*ROTA, "worker", "shop:app", *flags], "worker started", name, environ)

    def celery_worker(self, *flags, name="celery", **environ):
        return self._started([*CELERY, "worker", "-l", "info", "-n", f"{name}@%h", *flags], " ready.", name, environ)

    @contextmanager
    def _started(self, command, ready, name, environ):
        with running(command, folder=self.folder, environ=self.environ | environ, name=name) as worker:
            try:
                worker.says(ready)
                yield worker
            finally:
                print(worker.err[-6000:])

    def run(self, *command):
        return run(command, folder=self.folder, environ=self.environ)

    def python(self, code):
        done = self.run(sys.executable, "-c", f"from shop import *\n{code}")
        assert done.status == 0, done.err
        return done

    def s(self, name, *args, **kwargs):
        return self.app.signature(name, args, kwargs)

    def events(self, key):
        lines = (self.folder / "events").read_text().split("\n")[:-1]
        return [value for one, value in map(json.loads, lines) if one == getattr(key, "id", key)]

    def saw(self, key, value):
        until(lambda: value in self.events(key), f"{value} of {key}")

    def release(self, result):
        (self.folder / f"go-{result.id}").touch()

    def sql(self, text, *args):
        with psycopg.connect(self.dsn, row_factory=namedtuple_row) as conn:
            return conn.execute(text, args).fetchall()

    def jobs(self, result):
        return self.sql("SELECT * FROM rota.jobs WHERE execution_id = %s ORDER BY id", result.id)

    def ended(self, result):
        """Waits for the jobs of a task, and returns the last one."""
        return until(
            lambda: (jobs := self.jobs(result)) and all(job.finished_at for job in jobs) and jobs[-1], "the end"
        )


def outcome(result):
    """Returns a task's result, or the name of its exception."""
    value = result.get(timeout=WAIT_S, propagate=False)
    return type(value).__name__ if isinstance(value, BaseException) else value


def kill_tree(pid):
    """Kills a worker with all its processes, none of which sees the others die."""
    processes = [psutil.Process(pid), *psutil.Process(pid).children(recursive=True)]
    for action in (psutil.Process.suspend, psutil.Process.kill):
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                action(process)
