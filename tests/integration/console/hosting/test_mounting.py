"""The console inside FastAPI and Django, on real web servers."""

import contextlib
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import rota
from rota.io import sync_bridge
from rota.io.net.loopback import free_port
from tests.integration.console.browser import chromium
from tests.integration.console.hosting.servers import client, listening, new_page, use_the_overview
from tests.integration.console.sites import PASSWORD
from tests.integration.contrib.django_project import SITE, environment, run

pytestmark = pytest.mark.ci

FASTAPI = """
import rota
from fastapi import FastAPI
from rota.console import Console, User

def member(request):
    return User("staff", "operator", tenant=None) if "member" in request.cookies else None

api = FastAPI()
api.mount("/jobs", Console(rota.App(), authenticate=member, login_url="/login"))
"""
DJANGO_USERS = f"""
import django
django.setup()
from django.contrib.auth.models import User
from django.core.management import call_command

call_command("migrate", verbosity=0)
User.objects.create_superuser("root", password={PASSWORD!r})
User.objects.create_user("clerk", password={PASSWORD!r}, is_staff=True).groups.create(name="acme")
"""
DJANGO_SERVERS = {
    "runserver": ("django runserver --noreload 127.0.0.1:PORT", ""),
    "gunicorn": (
        "gunicorn --threads 4 --no-control-socket -b 127.0.0.1:PORT -e SCRIPT_NAME=/shop shop.web:wsgi",
        "/shop",
    ),
    "uvicorn": ("uvicorn --port PORT --lifespan off shop.web:asgi", ""),
}
"""The module that each server runs, with its arguments, and the prefix of the whole site."""


@pytest.mark.soak
def test_fastapi_serves_it_under_a_prefix_with_its_own_login(tmp_path, migrated_dsn):
    (tmp_path / "web.py").write_text(FASTAPI)
    port = free_port()
    argv = [sys.executable, "-m", "uvicorn", "web:api", "--port", str(port)]
    with (
        listening(argv, port, folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}) as server,
        client(f"http://127.0.0.1:{port}") as browser,
    ):
        assert browser.get("/jobs/periodic").headers["Location"] == "/login?next=%2Fjobs%2Fperiodic"
        browser.cookies["member"] = "1"
        for path in ("/jobs", "/jobs/"):
            assert 'href="/jobs/periodic"' in browser.get(path, follow_redirects=True).text
        assert browser.post("/jobs/api/pauses", json={"scope": "all"}).status_code == 200
        assert browser.get("/jobs/api/pauses").json()["pauses"][0]["paused_by"] == "staff"
        server.signal(signal.SIGINT)
        assert server.status() == 0
    assert "Traceback" not in server.err


@pytest.fixture(scope="module")
def django_dsn(default_server):
    with default_server.database() as dsn:
        run(dsn, "-c", DJANGO_USERS, DJANGO_SETTINGS_MODULE="shop.console_settings")
        yield dsn


@contextlib.contextmanager
def django_server(name, dsn, folder):
    """Yields the process and the site's URL."""
    (command, prefix), port = DJANGO_SERVERS[name], free_port()
    environ = {
        "SHOP_DATABASE": environment(dsn)["SHOP_DATABASE"],
        "DJANGO_SETTINGS_MODULE": "shop.console_settings",
        "PYTHONPATH": str(SITE),
        "PYTHONWARNINGS": "",
    }
    argv = [sys.executable, "-m", *command.replace("PORT", str(port)).split()]
    with listening(argv, port, folder=folder, environ=environ) as server:
        yield server, f"http://127.0.0.1:{port}{prefix}"


@contextlib.contextmanager
def logged_in(url, name):
    with client(url) as browser:
        browser.get("/admin/login/")
        fields = {"username": name, "password": PASSWORD, "csrfmiddlewaretoken": browser.cookies["csrftoken"]}
        assert browser.post("/admin/login/", data=fields).status_code == 302
        yield browser


@pytest.mark.matrix
@pytest.mark.parametrize("name", DJANGO_SERVERS)
def test_django_serves_it_to_its_own_users(name, django_dsn, tmp_path):
    prefix = DJANGO_SERVERS[name][1]
    with django_server(name, django_dsn, tmp_path) as (_, url):
        with client(url) as anonymous:
            assert anonymous.get("/ops/rota/api/pauses").status_code == 401
            location = anonymous.get("/ops/rota/periodic").headers["Location"]
            assert location == f"{prefix}/admin/login/?next={prefix}/ops/rota/periodic"
            assert anonymous.get("/own/").headers["Location"] == f"{prefix}/own/login"
            assert anonymous.get("/ops/rota/static/console.css").headers["Content-Type"].startswith("text/css")

        with logged_in(url, "clerk") as clerk:
            assert clerk.get("/ops/rota/").status_code == 403
            for path in ("/Aufträge", "/Aufträge/", "/Aufträge/periodic"):
                page = clerk.get(path).text
                assert "viewer · acme" in page and f'href="{prefix}/Auftr%C3%A4ge/periodic"' in page
            assert clerk.get("/Aufträgeperiodic").status_code == 404

        with logged_in(url, "root") as root:
            page = root.get("/ops/rota", follow_redirects=True)
            assert "default-src 'none'" in page.headers["Content-Security-Policy"]
            assert "<code>python manage.py rota webhooks add URL</code>" in root.get("/ops/rota/webhooks").text
            form = {"scope": "kind", "name": "größe", "csrf": root.cookies["rota_csrf"]}
            assert root.post("/ops/rota/actions/pause", data={**form, "csrf": "outdated"}).status_code == 403
            assert "größe are paused" in root.post("/ops/rota/actions/pause", data=form, follow_redirects=True).text
            resumed = root.delete("/ops/rota/api/pauses", params={"scope": "kind", "name": "größe"})
            assert resumed.json()["was_paused"]
            assert root.post("/ops/rota/api/pauses", content=b" " * (1024 * 1024 + 1)).status_code == 413


@pytest.mark.soak
async def test_a_browser_uses_it_in_django_and_all_threads_share_one_pool(django_dsn, tmp_path, psql):
    connections = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'rota'"
    with django_server("gunicorn", django_dsn, tmp_path) as (server, url):
        async with rota.App(dsn=django_dsn) as app, chromium() as browser, new_page(browser) as page:
            await page.goto(f"{url}/ops/rota")
            await page.get_by_label("Username").fill("root")
            await page.get_by_label("Password").fill(PASSWORD)
            await page.keyboard.press("Enter")
            await use_the_overview(page, app, f"{url}/ops/rota")

        with logged_in(url, "root") as root, ThreadPoolExecutor(8) as threads:
            assert set(threads.map(lambda _: root.get("/ops/rota/periodic").status_code, range(24))) == {200}
        opened = set(psql(django_dsn, connections).split())
        assert 1 <= len(opened) <= rota.Settings().pool_size
        time.sleep(2.5 * sync_bridge.IDLE_S)
        deadline = time.monotonic() + 60
        while len(kept := set(psql(django_dsn, connections).split())) > 1 and time.monotonic() < deadline:
            time.sleep(0.1)
        assert len(kept) == 1 and kept <= opened, "an idle console keeps one connection, and closes the spare ones"
        server.signal(signal.SIGTERM)
        assert server.status() == 0
    assert "Traceback" not in server.err and "Task was destroyed" not in server.err


@pytest.mark.soak
def test_django_can_drop_its_test_database_after_a_test_has_opened_the_console(django_dsn):
    run(django_dsn, "manage.py", "test", "suites.console", "--settings", "shop.console_settings", "--noinput")
