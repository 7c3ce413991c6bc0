"""Renders metrics in the Prometheus exposition formats, and serves them for processes without an HTTP server."""

import socket
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final

from prometheus_client import CollectorRegistry, Metric
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from rota.errors import SettingsError
from rota.io.health.state import LIVE_PATH, READY_PATH, Health
from rota.io.net.server import HttpServer, ListenAddress, has_bearer_token, is_loopback
from rota.model.metrics import Family, Histogram

SHUTDOWN_TIMEOUT_S: Final = 2
"""How long a scrape in progress may delay the server's shutdown."""


def render(families: Sequence[Family], *, prefix: str | None = None, accept: str = "") -> tuple[bytes, str]:
    """Renders metric families in the format that the scraper accepts.

    Args:
        families: The metrics and their values.
        prefix: Prepended to every name, with an underscore.
        accept: The scraper's `Accept` header. The default selects the Prometheus text format.

    Returns:
        The response body and its content type.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(_StaticCollector([_convert(family, prefix) for family in families]))
    encode, content_type = choose_encoder(accept)
    return encode(registry), content_type


class _StaticCollector(Collector):
    def __init__(self, metrics: Sequence[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterator[Metric]:
        return iter(self._metrics)


def _convert(family: Family, prefix: str | None) -> Metric:
    """Converts a family to the type that prometheus-client renders."""
    metric = family.metric
    name = metric.name if prefix is None else f"{prefix}_{metric.name}"
    if metric.type == "histogram":
        histogram = HistogramMetricFamily(name, metric.help, labels=metric.labels)
        for labels, value in family.series.items():
            assert isinstance(value, Histogram), f"{name} is declared as a histogram"
            buckets = [("+Inf" if bound == float("inf") else str(bound), count) for bound, count in value.buckets()]
            histogram.add_metric(labels, buckets, value.total)
        return histogram
    family_class = CounterMetricFamily if metric.type == "counter" else GaugeMetricFamily
    scalar = family_class(name, metric.help, labels=metric.labels)
    for labels, value in family.series.items():
        assert not isinstance(value, Histogram), f"{name} is declared as a {metric.type}"
        scalar.add_metric(labels, value)
    return scalar


def _probe_route(path: str, answer: Callable[[], tuple[int, str]]) -> Route:
    async def endpoint(_request: Request) -> Response:
        status, text = answer()
        return PlainTextResponse(text, status)

    return Route(path, endpoint)


class MetricsServer:
    """Serves `GET /metrics` on the caller's event loop. `start` and `stop` may be called twice and in any order.

    Args:
        families: Called on every scrape.
        prefix: Prepended to every metric name.
        host: The address to listen on.
        port: The port to listen on; 0 picks a free one.
        token: The bearer token that scrapers must send; `None` disables authentication.
        health: If given, `/healthz` and `/readyz` are served too. They need no token.

    Raises:
        SettingsError: `host` is not a loopback address and there is no token.
    """

    def __init__(
        self,
        families: Callable[[], Awaitable[Sequence[Family]]],
        *,
        prefix: str,
        host: str,
        port: int,
        token: str | None,
        health: Health | None = None,
    ) -> None:
        if token is None and not is_loopback(host):
            raise SettingsError(
                f"metrics_host = {host!r} can be reached from other machines: "
                "set metrics_token as well, or leave metrics_host at 127.0.0.1."
            )
        self._families = families
        self._prefix = prefix
        self._token = token
        self._routes = [Route("/metrics", self._scrape, methods=["GET"])]
        if health is not None:
            self._routes += [_probe_route(LIVE_PATH, health.live), _probe_route(READY_PATH, health.ready)]
        address = ListenAddress(host, port, family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        self._server = HttpServer(
            "The metrics server", address, ws="none", timeout_graceful_shutdown=SHUTDOWN_TIMEOUT_S
        )

    @property
    def port(self) -> int:
        """The port that the started server listens on."""
        return self._server.port

    async def start(self) -> None:
        """Starts listening.

        Raises:
            SettingsError: The address cannot be bound.
        """
        if self._server.started:
            return
        try:
            await self._server.start(Starlette(routes=self._routes))
        except SettingsError as error:
            raise SettingsError(f"{error} Each worker command on a host needs its own metrics_port.") from None

    async def stop(self) -> None:
        """Finishes the scrapes in progress and stops listening."""
        await self._server.stop()

    async def _scrape(self, request: Request) -> Response:
        if self._token is not None and not has_bearer_token(request.headers, self._token):
            return PlainTextResponse(
                "The token is missing or wrong: send Authorization: Bearer TOKEN (ROTA_METRICS_TOKEN).\n",
                status_code=401,
                headers={"WWW-Authenticate": "Bearer"},
            )
        body, content_type = render(
            await self._families(), prefix=self._prefix, accept=request.headers.get("accept", "")
        )
        return Response(body, headers={"Content-Type": content_type})
