"""The gateway's Prometheus metrics: the inputs for autoscaling a runner pool.

The `reelbolt_` names are defined by the runner protocol (docs/protocol/runners.md). The reaper reads the queue depth
from the database periodically, so a scrape runs no query. The other two metrics cover only this replica's connections;
sum them over all replicas.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from rota.io.net.prometheus import render
from rota.model.metrics import Metric, collect
from rota.runners.gateway.core.state import Registry
from rota.runners.matching import RunnerKind
from rota.runners.records import DESKTOP, POOL, Depth, RestingRunner


class GatewayMetrics:
    """The metrics of one gateway replica.

    Attributes:
        registry: The runners connected to this replica.
        queued: The number of queued runner jobs, by target and job type.
        labelled: The part of them that requires labels, also by those.
        resting: The resting runners, which the reaper reads too.
    """

    def __init__(self, registry: Registry) -> None:
        self.registry = registry
        self.queued: dict[tuple[str, str], int] = {}
        self.labelled = Counter[tuple[str, str, str]]()
        self.resting: Sequence[RestingRunner] = ()

    def set_queue_depths(self, depths: Iterable[Depth]) -> None:
        """Stores the queue depths that the reaper read."""
        # The series of a queue that has emptied drops to 0 instead of disappearing.
        queued = Counter(dict.fromkeys(self.queued, 0))
        # A labelled series then disappears, because programs can make up any number of labels.
        self.labelled = Counter(dict.fromkeys(+self.labelled, 0))
        for depth in depths:
            if depth.state == "queued":
                queued[depth.target, depth.job_type] += depth.jobs
                if depth.labels:
                    self.labelled[depth.target, depth.job_type, ",".join(depth.labels)] = depth.jobs
        self.queued = dict(sorted(queued.items()))

    def text(self) -> bytes:
        """Returns all metrics in the Prometheus text format."""
        body, _ = render(collect(METRICS, self))
        return body


def _free_slots(gateway: GatewayMetrics) -> Mapping[str, int]:
    counts = gateway.registry.stats(gateway.resting)
    return {POOL: counts.free_slots_cloud_pool, DESKTOP: counts.free_slots_org_runner}


def _connected(gateway: GatewayMetrics) -> Mapping[str, int]:
    counts = gateway.registry.stats()
    return {RunnerKind.CLOUD_POOL: counts.connected_cloud_pool, RunnerKind.DESKTOP: counts.connected_org_runner}


METRICS: Final[Sequence[Metric[GatewayMetrics]]] = (
    Metric(
        "reelbolt_runner_queue_depth",
        "gauge",
        ("target", "job_type"),
        "Jobs that wait for a runner, across all replicas. Read from the database every ten seconds.",
        lambda gateway: gateway.queued,
    ),
    Metric(
        "rota_runner_labelled_queue_depth",
        "gauge",
        ("target", "job_type", "labels"),
        "The jobs of the queue depth that require these labels.",
        lambda gateway: gateway.labelled,
    ),
    Metric(
        "reelbolt_runner_free_slots",
        "gauge",
        ("target",),
        "Free slots of the runners connected to this replica. Resting runners have none.",
        _free_slots,
    ),
    Metric(
        "reelbolt_runner_connected",
        "gauge",
        ("kind",),
        "Runners connected to this replica.",
        _connected,
    ),
)
