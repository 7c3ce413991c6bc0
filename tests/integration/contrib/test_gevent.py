"""`app.sync` under gunicorn's gevent workers: a call blocks only its own request."""

import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.faults.processes import until
from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import SITE, environment, run
from tests.integration.io import test_connection_strings

pytestmark = pytest.mark.ci

pytest.importorskip("django")
shop, shop_template = django_project.shop, django_project.shop_template
tls = test_connection_strings.tls

WAIT_S = 120


@contextmanager
def gunicorn(dsn: str, site: str, options: list[str], log: Path) -> Iterator[Callable[[str], str]]:
    """Runs one gevent worker, and yields a function that fetches a page."""
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("w") as file:
        port = listener.getsockname()[1]
        argv = ["-k", "gevent", "--timeout", "0", "--bind", f"fd://{listener.fileno()}", *options, site]
        server = subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *argv],
            cwd=SITE,
            pass_fds=[listener.fileno()],
            stdout=file,
            stderr=file,
            env=environment(dsn, CONN_MAX_AGE=0) | {"ROTA_DSN": dsn, "HOME": str(log.parent)},
        )

    def get(page: str) -> str:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://127.0.0.1:{port}/{page}", timeout=WAIT_S) as response:
            return response.read().decode()

    try:
        yield get
    finally:
        server.send_signal(signal.SIGTERM)
        status = server.wait(WAIT_S)
        print(log.read_text())
    assert status == 0 and "Traceback" not in log.read_text() and "SIGKILL" not in log.read_text()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("framework", "options"),
    [
        pytest.param("django", [], id="django"),
        # Django's own connections need the patch before Django is imported.
        pytest.param("django", ["--preload", "--config", "python:gevent_early_patch"], id="django, preload"),
        pytest.param("flask", [], id="flask"),
        pytest.param("flask", ["--preload"], id="flask, preload"),
    ],
)
def test_requests_are_served_while_others_wait_for_results(shop: str, psql, tmp_path: Path, framework, options) -> None:
    others = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'rota'"
    site = f"gevent_sites:{framework}_site"
    with ThreadPoolExecutor(24) as clients, gunicorn(shop, site, options, tmp_path / "log") as get:
        jobs = list(clients.map(get, [f"enqueue/{n}" for n in range(8)]))
        waiting = [clients.submit(get, f"result/{job}") for job in jobs]
        until(lambda: psql(shop, "SELECT count(*) FROM rota.pauses") == "8", what="the requests wait")
        assert len(set(clients.map(get, ["enqueue/more"] * 32))) == 32
        assert get(f"give-up/{jobs[0]}") == "gave up"
        assert not any(request.done() for request in waiting)

        argv = [sys.executable, "-m", "rota.cli.main", "worker", "--alone", "shop.plain_jobs:app"]
        with subprocess.Popen(argv, cwd=SITE, env=environment(shop) | {"ROTA_DSN": shop}) as worker:
            try:
                assert [request.result(WAIT_S) for request in waiting] == [str(n) for n in range(8)]
            finally:
                worker.terminate()

        until(lambda: psql(shop, others) == "0", what="the idle loop closes its connections")
        get("enqueue/again")
    assert psql(shop, "SELECT count(*) FROM rota.jobs") == "41"


@pytest.mark.matrix
@pytest.mark.parametrize("patch", ["patch_all()", "patch_all(thread=False)"])
def test_a_script_resolves_a_host_name_sees_errors_and_exits(dsn: str, patch: str) -> None:
    script = f"""
from gevent import monkey; monkey.{patch}
import asyncio, gevent, socket
from rota.io import sync_bridge

async def resolve():
    return (await asyncio.get_running_loop().getaddrinfo("localhost", 1, family=socket.AF_INET))[0][4][0]

async def fail():
    raise KeyError("inside")

barrier = asyncio.Barrier(20)
gevent.joinall([gevent.spawn(sync_bridge.wait_for, barrier.wait()) for _ in range(20)], raise_error=True)
try:
    sync_bridge.wait_for(fail())
except KeyError as error:
    print(error, sync_bridge.wait_for(resolve()), asyncio._get_running_loop())
"""
    assert run(dsn, "-c", script).strip() == "'inside' 127.0.0.1 None"


@pytest.mark.soak
def test_tls_works_when_gevent_patches_after_rota_was_imported(tls, dsn: str) -> None:
    """Under `gunicorn --preload`, Rota is imported before gevent patches the standard library."""
    script = f"""
from rota.io import sync_bridge
from rota.io.postgres import database as postgres
from gevent import monkey; monkey.patch_all()

async def uses_tls():
    conn = await postgres.connect(postgres.Target({tls.url("sslmode=require")!r}))
    try:
        return await conn.fetchval({test_connection_strings.USES_TLS!r})
    finally:
        await conn.close()

print(sync_bridge.wait_for(uses_tls()))
"""
    assert run(dsn, "-c", script).strip() == "True"
