"""Rendering metrics, and the addresses on which the metrics server requires a token."""

import pytest
from prometheus_client.parser import text_string_to_metric_families

from rota.errors import SettingsError
from rota.io.net.prometheus import MetricsServer, render
from rota.model.metrics import Family, Histogram, Metric, collect

AWKWARD_LABEL = 'a "kind"\\ with\nall, {that}=hurts \\n ü'


def family(name, metric_type, labels, reading) -> Family:
    (collected,) = collect([Metric(name, metric_type, labels, "Help.", lambda source: source)], reading)
    return collected


def parsed(*families: Family, prefix: str | None = "rota") -> dict[str, float]:
    """Renders and parses the families as a scraper would. Returns the values by name and labels."""
    text, _ = render(families, prefix=prefix)
    return {
        f"{sample.name} {sorted(sample.labels.items())}": sample.value
        for family in text_string_to_metric_families(text.decode())
        for sample in family.samples
    }


def test_special_characters_in_label_values_are_escaped() -> None:
    jobs = family("jobs", "gauge", ("kind", "state"), {(AWKWARD_LABEL, "queued"): 3, ("b", "done"): 1})
    assert parsed(jobs) == {
        f"rota_jobs [('kind', {AWKWARD_LABEL!r}), ('state', 'queued')]": 3.0,
        "rota_jobs [('kind', 'b'), ('state', 'done')]": 1.0,
    }
    text, content_type = render([jobs], prefix="rota")
    assert content_type.startswith("text/plain")
    assert len(text.decode().splitlines()) == 4, "two comments and two samples: no label value starts a new line"


def test_counters_and_histograms_are_rendered_with_the_prefix() -> None:
    values = parsed(
        family("failures_total", "counter", (), 2),
        family("run_seconds", "histogram", ("kind",), {"a": Histogram((0.1,), [1, 3], 1.5)}),
        prefix="kairos",
    )
    assert values["kairos_failures_total []"] == 2
    assert values["kairos_run_seconds_bucket [('kind', 'a'), ('le', '0.1')]"] == 1
    assert values["kairos_run_seconds_bucket [('kind', 'a'), ('le', '+Inf')]"] == 4
    assert values["kairos_run_seconds_count [('kind', 'a')]"] == 4
    assert values["kairos_run_seconds_sum [('kind', 'a')]"] == 1.5


def test_without_a_prefix_names_and_bucket_bounds_keep_their_spelling() -> None:
    values = parsed(family("run_seconds", "histogram", (), Histogram.over((2, 5.0))), prefix=None)
    assert {"run_seconds_bucket [('le', '2')]", "run_seconds_bucket [('le', '5.0')]"} <= values.keys()


def test_the_accept_header_selects_the_format() -> None:
    up = family("up", "gauge", (), 1)
    text, content_type = render([up], prefix="rota", accept="application/openmetrics-text; version=1.0.0")
    assert content_type.startswith("application/openmetrics-text")
    assert text.endswith(b"# EOF\n")


async def no_metrics() -> list[Family]:
    return []


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "10.0.0.1", "metrics.internal"])
def test_a_non_loopback_address_requires_a_token(host: str) -> None:
    with pytest.raises(SettingsError, match="metrics_token"):
        MetricsServer(no_metrics, prefix="rota", host=host, port=0, token=None)
    MetricsServer(no_metrics, prefix="rota", host=host, port=0, token="secret")


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "::1", "127.8.0.1"])
def test_a_loopback_address_requires_no_token(host: str) -> None:
    MetricsServer(no_metrics, prefix="rota", host=host, port=0, token=None)
