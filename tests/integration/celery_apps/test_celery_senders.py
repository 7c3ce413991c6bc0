"""Sending tasks and reading results: during an outage, after a fork, and in green threads. No worker runs."""

import importlib.util
import itertools
import os
import shutil
import socket
import subprocess
import sys
import urllib.request
from contextlib import contextmanager

import pytest
from celery import chord, exceptions

import rota
from tests.integration import loaded
from tests.integration.celery_apps.rig import Shop
from tests.integration.programs import WAIT_S, run
from tests.postgres_servers import unavailable

QUICKLY = {"interval_start": 0.01, "interval_step": 0.01, "interval_max": 0.05}


@pytest.fixture
def shop(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn) as shop:
        yield shop


@pytest.fixture
def outage(migrated_dsn, dsn, psql):
    """Starts an outage, and returns a callback that ends it after so many calls."""
    name, numbers = psql(migrated_dsn, "SELECT current_database()"), itertools.count(1)

    def start(calls=1):
        psql(dsn, f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
        psql(dsn, f"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '{name}'")
        return lambda *_: next(numbers) == calls and end()

    def end():
        psql(dsn, f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")

    yield start
    end()


def fresh_python(shop, code):
    done = run([sys.executable, "-c", code], folder=shop.folder, environ=shop.environ | loaded.FRESH)
    assert done.status == 0 and "Traceback" not in done.err, done.err
    return done.out


@contextmanager
def calls_of(name):
    calls = []
    sys.setprofile(lambda frame, event, _: event == "call" and frame.f_code.co_name == name and calls.append(name))
    try:
        yield calls
    finally:
        sys.setprofile(None)


def test_a_send_follows_its_retry_policy(shop, outage):
    shop.app.send_task("echo")
    end_soon = outage(calls=3)
    with shop.app.connection_for_write() as connection, pytest.raises(exceptions.OperationalError):
        connection.ensure_connection(max_retries=1, **QUICKLY)
    result = shop.app.send_task("echo", retry_policy={"max_retries": 20, "errback": end_soon, **QUICKLY})
    assert len(shop.jobs(result)) == 1


def test_a_send_to_a_queue_in_memory_needs_no_database(tmp_path):
    code = "import rota.testing\njobs = rota.App()"
    shop = Shop(tmp_path, f"postgresql:///none?host={tmp_path}", code, broker_transport_options={"app": "shop:jobs"})
    shop.python("with rota.testing.in_memory(jobs): echo.delay(1)")


def test_a_wait_for_a_workflow_outlasts_an_outage(shop, outage):
    result = (shop.s("echo") | chord([shop.s("echo"), shop.s("echo")], shop.s("echo"))).delay()
    shop.app.backend.mark_as_done(result.id, 7)
    end_soon = outage()
    with pytest.raises(exceptions.TimeoutError):
        result.get(timeout=0.01)
    assert result.get(timeout=WAIT_S, on_interval=end_soon) == 7


def test_always_retry_applies_to_an_outage(shop, outage):
    shop.app.conf.update(result_backend_always_retry=True, result_backend_max_retries=1)
    outage()
    with pytest.raises(exceptions.BackendGetMetaError) as caught:
        shop.app.backend.get_state("unknown")
    assert isinstance(caught.value.__cause__, rota.DatabaseAway)


def test_a_wait_reads_earlier_tasks_together_and_raises_their_first_error(shop):
    result = chord([shop.s("echo") for _ in range(30)], shop.s("echo")).delay()
    fail = shop.app.backend.mark_as_failure
    with calls_of("fetch_sync") as statements, pytest.raises(exceptions.TimeoutError):
        result.get(timeout=0)
    assert len(statements) == 3
    with pytest.raises(OSError, match="late"):
        result.get(WAIT_S, interval=0, on_interval=lambda _: fail(result.parent[20].id, OSError("late")))
    fail(result.parent[10].id, KeyError())
    with pytest.raises(KeyError):
        result.get(timeout=WAIT_S)


@pytest.mark.ci
def test_a_sender_does_not_import_the_modules_of_workers(shop):
    modules = fresh_python(shop, "from shop import *; echo.delay(1); print(*sys.modules)").split()
    assert not {"rota.queue.io.store", "rota.queue.fleet.servers", "rota.interfaces.commands"} & set(modules)


USES = """
import asyncio, ctypes, billiard, rota
from shop import *
from rota.contrib.celery.broker import broker_of

jobs, broker = rota.App(), broker_of(app.connection_for_write())

def use(number=0):
    result = echo.delay(number)
    app.backend.mark_as_done(result.id, number)
    assert result.get() == number and jobs.sync.enqueue("mail").created
    assert broker.run(lambda sql: sql.fetch("get.sql", [])) == []
    assert asyncio._get_running_loop() is None
"""
IN_BILLIARD = """
child = billiard.Process(target=use)
child.start(), use(), child.join()
assert child.exitcode == 0
"""
IN_C_FORK = """
from rota.io import sync_bridge
sync_bridge.IDLE_S = 600
use()
time.sleep(0.2)  # The loop's thread must not be waiting for the GIL.
if not ctypes.PyDLL(None).fork():
    signal.alarm(30), use(), os._exit(0)
assert os.wait()[1] == 0
"""


@pytest.mark.ci
def test_forks_send_with_and_without_the_fork_hooks(shop):
    fresh_python(shop, USES + IN_C_FORK + IN_BILLIARD)
    assert len(shop.sql("TABLE rota.jobs")) == 8


@pytest.mark.soak
@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_hundreds_of_green_threads_send_and_read(shop, library):
    if importlib.util.find_spec(library) is None:
        unavailable(library, f"{library} is not installed")
    patch, end = {
        "gevent": ("import gevent.monkey; gevent.monkey.patch_all(); from gevent.pool import Pool", IN_BILLIARD),
        "eventlet": ("import eventlet; eventlet.monkey_patch(); Pool = eventlet.GreenPool", "use(), use()"),
    }[library]
    fresh_python(shop, f"{patch}{USES}list(Pool(300).imap(use, range(300)))\n{end}")
    assert len(shop.sql("TABLE rota.jobs")) == 604


SITE = """
import threading
use()
threads = threading.active_count()

def application(environ, respond):
    use(), respond("200 OK", [])
    return [b"%d" % threads]
"""


@pytest.mark.soak
def test_uwsgi_forks_from_a_master_that_has_sent_and_has_no_other_thread(shop):
    if (uwsgi := shutil.which("pyuwsgi")) is None:
        unavailable("pyuwsgi", "pyuwsgi is not installed")
    (shop.folder / "web.py").write_text(USES + SITE)
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd, url = listener.fileno(), f"http://127.0.0.1:{listener.getsockname()[1]}"
        argv = [uwsgi, "--master", "--processes=2", "--die-on-term", "--module=web", f"--http-socket=fd://{fd}"]
        with subprocess.Popen(argv, cwd=shop.folder, env=os.environ | shop.environ, pass_fds=[fd]) as server:
            try:
                with client.open(url, timeout=WAIT_S) as response:
                    assert response.read() == b"1"
            finally:
                server.terminate()
