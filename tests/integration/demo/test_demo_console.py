"""`rota demo console`: the work that it shows really runs, its link logs in, and it leaves nothing behind."""

import re
import signal

import httpx
import pytest

from tests.integration.programs import ROTA, nothing_runs, running, until

pytestmark = pytest.mark.ci

FACTS = {
    "a child job is done": "rota.jobs WHERE parent_id IS NOT NULL AND state = 'done'",
    "an exception has failed a job": "rota.jobs WHERE state = 'failed' AND last_error LIKE 'KeyError%' AND tries = 3",
    "a library's error names the shop's line": "rota.jobs WHERE last_error LIKE '%JSONDecodeError%(shop.py:%'",
    "a job has snoozed": "rota.jobs WHERE state = 'queued' AND run_after > now() + '10m' AND kind = 'sync_inventory'",
    "a periodic task has run": "rota.jobs WHERE kind = 'refresh_exchange_rates' AND state = 'done'",
    "a batch has finished": "rota.jobs WHERE kind = 'send_statement' AND state = 'done'",
    "the exec server has converted a file": "rota.jobs WHERE kind = 'convert_audio' AND state = 'done'",
    "the paired runner has cut a video": "rota.jobs WHERE kind = 'cut_preview' AND state = 'done' AND tenant = 'acme'",
    "a job with steps is done": "rota.jobs WHERE kind = 'process_return' AND state = 'done'",
    "a step was retried": "rota.steps WHERE name = 'refund' AND tries = 2",
    "a webhook is delivered": "rota.jobs WHERE kind = 'rota.webhook' AND state = 'done'",
}


@pytest.fixture
def folder(tmp_path):
    """The demo's working folder, which also holds its temporary files."""
    (tmp_path / "demo").mkdir()
    return tmp_path / "demo"


def test_the_demo_runs_real_work_until_ctrl_c_and_leaves_nothing_behind(folder, psql):
    with running([*ROTA, "demo", "console", "--port", "0"], folder=folder, environ={"TMPDIR": str(folder)}) as demo:
        printed = demo.says("Ctrl-C stops everything")
        link, dsn = re.search(r"Open the console: (\S+)", printed)[1], re.search(r"ROTA_DSN='(.*)'", printed)[1]
        with httpx.Client(follow_redirects=True, trust_env=False, timeout=60) as browser:
            until(lambda: "charge_card" in browser.get(link).text, "the overview lists the jobs")
            until(lambda: re.search("(?s)>Slots</a>.*>Runners</a>", browser.get(link).text), "the menu has both")
        for fact, rows in FACTS.items():
            until(lambda rows=rows: psql(dsn, f"SELECT pg_sleep(0.2), EXISTS (SELECT FROM {rows})").endswith("t"), fact)
        demo.signal(signal.SIGINT)
        assert (demo.status(), demo.err) == (0, "")
    nothing_runs(folder)
    assert list(folder.iterdir()) == []
