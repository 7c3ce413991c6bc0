"""Runs a small program with real workers and commands. The fixture `site` gives a `Site`.

def test_a_task_returns_its_result(site):
    site.write('''
        @app.task
        def double(number):
            return 2 * number
    ''')
    site.run("double.enqueue(21)")
    site.worker()
    assert site.outcomes() == [("done", 42)]
"""

import itertools
import sys
import textwrap
from contextlib import ExitStack

import psycopg

from tests.integration.programs import ROTA, run, run_rota, running, until

HEADER = "import asyncio, os, pathlib, time\nimport rota\napp = rota.App()\n"


class Site(ExitStack):
    """A folder and a migrated database. Leaving the block kills the processes that it started.

    Keyword arguments of the methods are environment variables.
    """

    def __init__(self, folder, dsn, environ=None):
        super().__init__()
        folder.mkdir()
        self.folder, self.dsn = folder, dsn
        self.environ = {"ROTA_DSN": dsn, "ROTA_LOG_FORMAT": "json", **(environ or {})}
        self._numbers = itertools.count(1)
        self._connection = self.enter_context(psycopg.connect(dsn, autocommit=True))

    def write(self, source, *, name="shop.py", header=HEADER):
        (self.folder / name).write_text(header + textwrap.dedent(source))

    def run(self, source, **environ):
        """Runs statements in a new process, with the names of `shop.py`, and returns what they printed."""
        argv = [sys.executable, "-c", "from shop import *\n" + textwrap.dedent(source)]
        done = run(argv, folder=self.folder, environ=self.environ | environ)
        assert done.status == 0, done.err
        return done.out.strip()

    def rota(self, *args, **environ):
        return run_rota(args, folder=self.folder, environ=self.environ | environ)

    def start(self, *args, **environ):
        name = f"{args[0]}-{next(self._numbers)}"
        return self.enter_context(
            running([*ROTA, *args], folder=self.folder, environ=self.environ | environ, name=name)
        )

    def worker(self, *args, **environ):
        return self.start("worker", "shop:app", *args, **environ)

    def sql(self, query, *params):
        cursor = self._connection.execute(query, params or None)
        return cursor.fetchall() if cursor.description else []

    def wait_until(self, condition):
        """Waits until `SELECT condition` is true."""
        until(lambda: self.sql(f"SELECT {condition}") == [(True,)], condition)

    def outcomes(self, where="true"):
        """Waits until these jobs have ended, and returns their states and results in the order of their IDs."""
        self.wait_until(f"count(*) = 0 FROM rota.jobs WHERE finished_at IS NULL AND ({where})")
        return self.sql(f"SELECT state, result FROM rota.jobs WHERE {where} ORDER BY id")
