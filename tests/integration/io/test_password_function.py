"""Passwords that expire: each new connection asks the DSN's function, or Django's database backend."""

import itertools
import signal
import sys
import threading
import traceback
from urllib.parse import urlsplit

import pytest

import rota
from rota.io.postgres import password_function
from rota.io.postgres.database import Target, connect
from tests.faults.proxy import Proxy
from tests.integration.programs import ROTA, run, running, until

COUNT = itertools.count()
RELEASE = threading.Event()


def plain():
    return f"token {next(COUNT)}"


async def coroutine(host, *, port, user, dbname):
    return f"{host} {port} {user} {dbname} {next(COUNT)}"


def raises():
    raise ValueError("hunter" + "2")


def returns_bytes():
    return b"hunter2"


def hangs():
    RELEASE.wait(60)


@pytest.mark.parametrize("name", ["plain", "coroutine"])
async def test_each_connection_gets_a_new_password(dsn, name):
    sent = []
    with Proxy(dsn, accepts=lambda password: not sent.append(password)) as proxy:
        for _ in range(2):
            await (await connect(Target(f"{proxy.dsn}&password=old&password_function={__name__}:{name}"))).close()
        url = urlsplit(proxy.dsn)
    start = "token" if name == "plain" else f"127.0.0.1 {url.port} {url.username} {url.path[1:]}"
    assert len(set(sent)) == 2 and {password.rpartition(" ")[0] for password in sent} == {start}


@pytest.mark.parametrize(
    ("name", "expected", "message"),
    [
        (f"{__name__}:raises", rota.DatabaseAway, r"raised ValueError \(.*test_password_function.py, line \d+\)"),
        (f"{__name__}:hangs", rota.DatabaseAway, "did not return within"),
        (f"{__name__}:returns_bytes", rota.SettingsError, "must return a str, not bytes"),
        (f"{__name__}:missing", rota.SettingsError, "has no function missing"),
        ("no_such_module:token", rota.SettingsError, "There is no module 'no_such_module'"),
        ("hunter2", rota.SettingsError, "use module:function"),
    ],
)
async def test_a_failing_function_is_reported_without_secrets(dsn, monkeypatch, name, expected, message):
    monkeypatch.setattr(sys, "path", [*sys.path])
    if name.endswith("hangs"):
        monkeypatch.setattr(password_function, "TIMEOUT_S", 0.05)
    with pytest.raises(expected, match=message) as caught:
        await connect(Target(f"{dsn}&password_function={name}"))
    if name.endswith("hangs"):
        RELEASE.set()
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


TOKENS = """
import uuid

def token():
    return f"secret-{uuid.uuid4()}"
"""
BACKEND = """
from django.db.backends.postgresql import base
from tokens import token

class DatabaseWrapper(base.DatabaseWrapper):
    def get_connection_params(self):
        return super().get_connection_params() | {"password": token()}
"""
SETTINGS = """
INSTALLED_APPS = ["rota.contrib.django"]
DATABASES = {{"default": dict(ENGINE="iam", HOST="127.0.0.1", PORT={0.port}, USER={0.username!r}, NAME={1!r})}}
"""
JOBS = """
import time
import rota
{}

@app.job(isolation="process")
def query(ctx: rota.Context) -> None:
    with ctx.connection() as conn:
        conn.execute("SELECT 1")
    app.sync.enqueue(stay)

@app.job
def stay() -> None:
    time.sleep(600)
"""


@pytest.mark.ci
@pytest.mark.parametrize("django", [False, True], ids=["function", "Django backend"])
def test_every_connection_of_a_worker_gets_a_new_token(migrated_dsn, psql, tmp_path, django):
    used = set()

    def accepts_once(password):
        is_new = password.startswith("secret-") and password not in used
        used.add(password)
        return is_new

    def names():
        return {login["application_name"] for login in proxy.logins}

    folder = tmp_path / "project"
    (folder / "iam").mkdir(parents=True)
    with Proxy(migrated_dsn, accepts=accepts_once) as proxy:
        url = urlsplit(proxy.dsn)
        make = "from rota.contrib.django import make_app\napp = make_app()" if django else "app = rota.App()"
        files = {"tokens": TOKENS, "iam/__init__": "", "iam/base": BACKEND, "jobs": JOBS.format(make)}
        for name, text in (files | {"settings": SETTINGS.format(url, url.path[1:])}).items():
            (folder / f"{name}.py").write_text(text)
        environ = {"ROTA_DSN": f"{proxy.dsn}&password_function=tokens:token"}
        if django:
            environ = {"DJANGO_SETTINGS_MODULE": "settings"}
        assert run([*ROTA, "migrate", "up"], folder=folder, environ=environ).status == 0
        with running([*ROTA, "worker", "--alone", "jobs:app"], folder=folder, environ=environ) as worker:
            own = {"rota worker", "rota heart", "rota wake-up"}
            until(lambda: own <= names(), "the worker connects")
            worker.says("worker started")
            proxy.logins.clear()
            proxy.cut()
            psql(migrated_dsn, "SELECT rota.enqueue('query')")
            stays = "SELECT state FROM rota.open_jobs WHERE kind = 'stay'"
            until(lambda: psql(migrated_dsn, stays) == "leased", "the child process enqueues")
            until(lambda: own | {"rota job"} <= names(), "all connections are open again")
            worker.signal(signal.SIGKILL)
            until(lambda: "rota warden" in names(), "the watchdog connects")
            assert "secret-" not in worker.out + worker.err
