"""`rota dev` restarts its workers after a change, and keeps everything else running."""

import http.cookiejar
import json
import re
import signal
import urllib.request

import pytest

from tests.integration.programs import nothing_runs, until
from tests.integration.rota_calls import folder, rota

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]  # fixtures

PROGRAM = """
import asyncio, os
import rota

app = rota.App()
VERSION = {version!r}

@app.job(max_tries=1)
async def version():
    return f"{{VERSION}} {{os.environ.get('COLOUR')}} {{app.settings.max_tries}}"

@app.job(max_tries=1)
async def slow():
    if VERSION == "one":
        print("sleeping")
        await asyncio.sleep(3600)
    return VERSION
"""


def save(path, text):
    """Replaces a file as an editor does."""
    draft = path.with_name(f".{path.name}.tmp")
    draft.write_text(text)
    draft.replace(path)


def result_of(psql, dsn, job_id):
    query = f"SELECT state, tries, result #>> '{{}}' FROM rota.ended_jobs WHERE id = '{job_id}'"
    return until(lambda: psql(dsn, query), "the job has ended")


def test_a_reload_survives_broken_code_and_costs_no_try(rota, psql):
    def enqueue(kind):
        return psql(rota.dsn, f"SELECT id FROM rota.enqueue('{kind}')")

    shop = rota.folder / "shop.py"
    shop.write_text(PROGRAM.format(version="one"))
    with rota.start("dev", "shop:app", "--console-port", "0", environ={"ROTA_STOP_GRACE_S": "3600"}) as dev:
        link = re.search(r"console: (\S+)\n", dev.says("worker started"))[1]
        slow = enqueue("slow")
        dev.says("sleeping")

        save(shop, "import rota\n\ndef broken(:\n")
        output = dev.says("Waiting for the next change")
        assert "shop.py changed: reloading" in output and 'shop.py", line 3' in output
        assert "A reload waits only 5 s" in output
        until(lambda: psql(rota.dsn, "SELECT state, tries FROM rota.jobs") == "queued|0", "the job is requeued")
        waiting = enqueue("version")

        save(shop, PROGRAM.format(version="two"))
        assert result_of(psql, rota.dsn, slow).endswith("|two")
        assert result_of(psql, rota.dsn, waiting).endswith("|two None 3")

        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies)
        browser.open(link, timeout=120).close()
        with browser.open(link.partition("?")[0] + "api/jobs", timeout=120) as response:
            assert slow in json.dumps(json.load(response))
        dev.signal(signal.SIGINT)
        assert dev.status() == 0
    nothing_runs(rota.folder)


def test_the_settings_file_and_the_env_file_are_read_again(rota, psql):
    def version():
        return result_of(psql, rota.dsn, psql(rota.dsn, "SELECT id FROM rota.enqueue('version')")).rpartition("|")[2]

    (rota.folder / "shop.py").write_text(PROGRAM.format(version="two"))
    settings, variables = rota.folder / "rota.toml", rota.folder / "dev.env"
    settings.write_text('app = "shop"')
    variables.write_text("COLOUR=red")
    with rota.start("dev", "--no-console", "--env-file", "dev.env") as dev:
        assert version() == "two red 3"
        save(variables, "COLOUR=blue")
        dev.says("worker started", count=2)
        assert version() == "two blue 3"
        save(settings, 'app = "shop"\nmax_tries = 7')
        dev.says("worker started", count=3)
        assert version() == "two blue 7"
        save(settings, 'app = "shop"\nmax_tries = 0')
        assert "Invalid max_tries 0 in" in dev.says("Waiting for the next change")
        dev.signal(signal.SIGTERM)
        assert dev.status() == 0
