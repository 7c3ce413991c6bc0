"""Measures a HyperQueue LocalCluster: a server, and a worker with one core per slot."""

import sys
import tempfile
from collections.abc import Callable
from typing import Any

# This script has the same name as the package, so its directory must come last on the path.
sys.path.append(sys.path.pop(0))

from hyperqueue import Job
from hyperqueue.cluster import LocalCluster, WorkerConfig
from measuring import measure, read_parameters


class HyperQueue:
    """Two clients of a HyperQueue cluster."""

    def __init__(self, cluster: Any) -> None:
        self._clients = [cluster.client(), cluster.client()]

    def submit(self, client: int, count: int, *, urgent: bool = False) -> Callable[[], Any]:
        """Implements `Peer.submit()`."""
        job = Job()
        for _ in range(count):
            job.program(["/bin/true"], stdout=None, stderr=None, priority=100 if urgent else 0)
        submitted = self._clients[client].submit(job)
        return lambda: self._clients[client].wait_for_jobs([submitted])


if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory() as folder,
        LocalCluster(folder, WorkerConfig(cores=read_parameters()["slots"])) as cluster,
    ):
        measure(HyperQueue(cluster), read_parameters())
