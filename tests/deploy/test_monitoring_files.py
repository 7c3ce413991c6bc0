"""The alert rules pass their cases, and they and the dashboard query series that real processes export."""

import asyncio
import json
import re
import shutil
import subprocess
import urllib.parse
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from tests.integration.programs import ROTA, running, until
from tests.integration.runners.gateways import TOKEN, Engine, gateway
from tests.integration.slots.real_exec_server import real_exec_server
from tests.integration.worker.test_metrics import SHOP, port_of
from tests.pages import ROOT
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

FILES = ROOT / "deploy/helm/rota/files"
CASES = Path(__file__).with_name("alert_cases.yaml")
RULES = [rule for group in yaml.safe_load((FILES / "alerts.yaml").read_text())["groups"] for rule in group["rules"]]
DASHBOARD = json.loads((FILES / "dashboard.json").read_text())
VARIABLES = {"$namespace": ".*", "$database": "eu", "$__rate_interval": "10m", "$__range": "10m"}
JOBS = """
    SELECT rota.enqueue(kind) FROM unnest('{hello, bad, copy, misspelt, paused}'::text[]) AS kind;
    INSERT INTO rota.pauses VALUES ('kind', 'paused', NULL, 'test', now());
    -- Only a worker of its kind may fail a job on its last try, so this lease stays expired.
    INSERT INTO rota.open_jobs (id, kind, payload, state, tries, max_tries, leased_by, lease_until)
    VALUES (gen_random_uuid(), 'removed', '{}', 'leased', 1, 1, 'dead:1:aa', now() - interval '1 hour')
"""
EXPECTED = [
    'ALERTS{alertname="RotaJobsFailing", kind="bad", database="eu"}',
    'ALERTS{alertname="RotaKindWithoutWorker", kind="misspelt"}',
    'rota_orphan_kinds{kind="paused"}',
]


def program(name):
    if shutil.which(name) is None:
        unavailable("prometheus", f"{name} is not installed")
    return shutil.which(name)


def test_the_rules_pass_their_cases():
    for arguments in (["check", "rules", FILES / "alerts.yaml"], ["test", "rules", CASES]):
        done = subprocess.run([program("promtool"), *arguments], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def test_every_rule_has_a_case_and_a_line_in_the_manual():
    names = {rule["alert"] for rule in RULES}
    assert set(re.findall(r'alertname="(\w+)"', CASES.read_text())) == names
    assert set(re.findall(r"^\| `(Rota\w+)`", (ROOT / "docs/operations/monitoring.md").read_text(), re.M)) == names


def queries():
    """Returns the dashboard's queries, and for each rule one query per series that it reads."""
    found = {target["expr"] for panel in DASHBOARD["panels"] for target in panel.get("targets", ())}
    for name, value in VARIABLES.items():
        found = {query.replace(name, value) for query in found}
    # A default value would hide a misspelled name.
    found |= {query.partition(" or ")[0] for query in found}
    # A rule returns nothing until it fires. Its series must exist, with the labels by which it groups them.
    for rule in RULES:
        labels = re.search(r"by \((.*?)\)", rule["expr"])[1].split(", ")
        for series in re.findall(r"rota_\w+(?:\{.*?\})?", rule["expr"]):
            found |= {f"count by ({label}) ({series}) unless on ({label}) vector(1)" for label in labels}
    return found


def check_queries(folder, dsn, exec_address, gateway_address):
    environ = {"ROTA_DSN": dsn, "ROTA_METRICS_PORT": "0", "ROTA_EXEC_ADDRESSES": exec_address}
    (folder / "shop.py").write_text(SHOP)
    with ExitStack() as stack:
        worker = stack.enter_context(running([*ROTA, "worker", "shop:app"], folder=folder, environ=environ))
        targets = [
            {"targets": [f"127.0.0.1:{port_of(worker)}", gateway_address], "labels": {"database": "eu"}},
            {"targets": [exec_address], "labels": {}},
        ]
        for group in targets:
            group["labels"]["namespace"] = "shop"
        scrape = {"job_name": "rota", "authorization": {"credentials": TOKEN}, "static_configs": targets}
        config = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
            "rule_files": [str(FILES / "alerts.yaml")],
            "scrape_configs": [scrape],
        }
        (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        command = [
            program("prometheus"),
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--web.listen-address=127.0.0.1:0",
        ]
        prometheus = stack.enter_context(running(command, folder=folder, name="prometheus"))
        prometheus.says("Server is ready to receive web requests")
        listening = until(lambda: re.search(r'"Listening on".* address=(\S+)\n', prometheus.err), "its address")

        def returns_data(query):
            url = f"http://{listening[1]}/api/v1/query?{urllib.parse.urlencode({'query': query})}"
            with urllib.request.urlopen(url, timeout=60) as response:
                return json.load(response)["data"]["result"]

        for query in [*sorted(queries()), *EXPECTED]:
            until(lambda query=query: returns_data(query), f"data for {query}")
        assert not returns_data('rota_orphan_demand{kind="paused"}')


async def test_every_query_returns_data_from_a_real_scrape(migrated_dsn, psql, tmp_path):
    program("prometheus")
    psql(migrated_dsn, JOBS)
    async with real_exec_server() as server, gateway(migrated_dsn) as replica, Engine(replica) as engine:
        await engine.create(target="CloudPool")
        addresses = [address.removeprefix("http://") for address in (server.address, engine.base)]
        await asyncio.to_thread(check_queries, tmp_path, migrated_dsn, *addresses)
