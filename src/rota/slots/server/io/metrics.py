"""The exec server's Prometheus metrics.

Gauges are read from the broker on each scrape. Counters and histograms are updated as events happen.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Final

from rota.io.net.prometheus import render
from rota.model.metrics import Histogram, Metric, collect
from rota.slots.messages import EndedBy, Receipt
from rota.slots.server.broker import Broker

# A bound's spelling is its `le` label: writing 2.0 for 2 would rename a series.
GRANT_BUCKETS_S: Final = (0.001, 0.005, 0.02, 0.1, 0.5, 2, 10, 60, 300, 1800, 7200)
RUN_BUCKETS_S: Final = (0.01, 0.05, 0.2, 1, 5, 20, 60, 300, 1800, 7200)
PRIORITIES_MAX: Final = 20
"""How many priorities get their own series. Clients choose priorities freely, so the number must be bounded."""


class ExecServerMetrics:
    """Records the grants and runs of one exec server, and renders its metrics.

    Attributes:
        broker: The source of the gauges.
        grant_times: How long wants waited for an offer, by service.
        run_times: How long commands ran, by service and by how they ended.
        stream_bytes: Bytes transferred, by service and stream.
    """

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.grant_times: dict[str, Histogram] = defaultdict(lambda: Histogram.over(GRANT_BUCKETS_S))
        self.run_times: dict[tuple[str, str], Histogram] = defaultdict(lambda: Histogram.over(RUN_BUCKETS_S))
        self.stream_bytes: Counter[tuple[str, str]] = Counter()

    def record_grant(self, service: str, waited_s: float) -> None:
        """Records that a want was offered a slot."""
        self.grant_times[service].observe((waited_s,))

    def ended(self, service: str, receipt: Receipt) -> None:
        """Records that a command ended."""
        self.run_times[service, str(receipt.ended_by)].observe((receipt.duration_s,))
        if receipt.bytes_in:
            self.stream_bytes[service, "stdin"] += receipt.bytes_in
        if receipt.bytes_out:
            self.stream_bytes[service, "stdout"] += receipt.bytes_out

    def text(self) -> bytes:
        """Returns all metrics in the Prometheus text format."""
        # Every series of a declared service starts at 0. Otherwise `rate()` would miss its first increase.
        for service in self.broker.hello().services:
            self.grant_times[service].observe(())
            for ended_by in EndedBy:
                self.run_times[service, str(ended_by)].observe(())
            for stream in ("stdin", "stdout"):
                self.stream_bytes.setdefault((service, stream), 0)
        body, _ = render(collect(METRICS, self))
        return body


def _waiting_wants(broker: Broker) -> Counter[tuple[str, str]]:
    """Counts waiting wants by waitgroup and priority."""
    counts: Counter[tuple[str, str]] = Counter()
    for name, group in broker.groups.items():
        priority = 0
        for rank, level in enumerate(group.book.levels):
            if rank < PRIORITIES_MAX:
                priority = level.priority
            counts[name, str(priority)] += sum(turn.count for turn in level.turns.values())
    return counts


METRICS: Final[Sequence[Metric[ExecServerMetrics]]] = (
    Metric(
        "rota_slots", "gauge", ("waitgroup",),
        "The number of slots in a waitgroup.",
        lambda server: {name: group.ledger.processes for name, group in server.broker.groups.items()},
    ),
    Metric(
        "rota_slots_in_use", "gauge", ("waitgroup",),
        "Slots that are offered to a client or are running a command.",
        lambda server: {name: group.ledger.in_use for name, group in server.broker.groups.items()},
    ),
    Metric(
        "rota_slots_wants", "gauge", ("waitgroup", "priority"),
        f"Wants (requests for a slot) that are waiting. The {PRIORITIES_MAX} highest priorities have their own series; "
        "lower ones are added to the lowest of these.",
        lambda server: _waiting_wants(server.broker),
    ),
    Metric(
        "rota_slots_clients", "gauge", (),
        "Connected clients.",
        lambda server: server.broker.hello().clients,
    ),
    Metric(
        "rota_slots_draining", "gauge", (),
        "1 while the exec server is draining, otherwise 0.",
        lambda server: int(server.broker.draining),
    ),
    Metric(
        "rota_slots_grant_seconds", "histogram", ("service",),
        "How long wants waited until they were offered a slot.",
        lambda server: server.grant_times,
    ),
    Metric(
        "rota_slots_run_seconds", "histogram", ("service", "ended_by"),
        "How long commands ran, by how they ended.",
        lambda server: server.run_times,
    ),
    Metric(
        "rota_slots_bytes_total", "counter", ("service", "stream"),
        "Bytes that passed through the stdin and stdout of commands.",
        lambda server: server.stream_bytes,
    ),
)  # fmt: skip
