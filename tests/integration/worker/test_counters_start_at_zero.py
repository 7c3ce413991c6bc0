"""Counters are exported as 0 before their first increment, which `rate(…) > 0` would otherwise miss."""

import socket

import pytest
from prometheus_client.parser import text_string_to_metric_families

from rota.model.metrics import ExecStats, collect
from rota.queue.monitor.io.metrics import EXEC_METRICS
from rota.slots.server.broker import Broker
from rota.slots.server.io.metrics import ExecServerMetrics
from rota.slots.server.policy import Rules
from tests.integration.worker.test_metrics import SHOP, port_of, scrape, worker

KINDS = ("hello", "bad", "copy", "deaf")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("options", [("--alone",), ("--processes", "2")])
def test_the_first_scrape_has_every_declared_kind(options, tmp_path, migrated_dsn):
    (tmp_path / "shop.py").write_text(SHOP)
    with (
        socket.create_server(("127.0.0.1", 0)) as unused,
        worker(tmp_path, migrated_dsn, *options, ROTA_EXEC_ADDRESSES=f"127.0.0.1:{unused.getsockname()[1]}") as program,
    ):
        values = scrape(port_of(program))
    for name in ("job_failures_total", "job_lease_kills_total", "job_run_seconds_count", "job_wait_seconds_count"):
        assert [values.get((f"rota_{name}", kind)) for kind in KINDS] == [0, 0, 0, 0]
    assert values["rota_exec_no_slot_total",] == 0


def test_every_address_has_a_reconnect_counter():
    families = collect(EXEC_METRICS, ExecStats(connections={"a:1": 1, "b:1": 1}, reconnects={"b:1": 2}))
    (reconnects,) = [family for family in families if family.metric.name == "exec_reconnects_total"]
    assert reconnects.series == {("a:1",): 0, ("b:1",): 2}


def test_an_exec_server_has_the_series_of_every_declared_service():
    text = ExecServerMetrics(Broker(Rules("box:1", {"cut": "cpu"}, {"cpu": 2}))).text().decode()
    values = {
        (sample.name, *(value for _, value in sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }
    assert values["rota_slots_run_seconds_count", "timeout", "cut"] == 0
    assert values["rota_slots_run_seconds_count", "exit", "cut"] == 0
    assert values["rota_slots_grant_seconds_count", "cut"] == 0
    assert values["rota_slots_bytes_total", "cut", "stdout"] == 0
