"""Measures a Dask LocalCluster with one single-threaded worker per slot."""

import subprocess
import sys
from collections.abc import Callable
from typing import Any

# This script has the same name as the package, so its directory must come last on the path.
sys.path.append(sys.path.pop(0))

from distributed import Client, LocalCluster, wait
from measuring import measure, read_parameters


def true(_number: int) -> int:
    """Runs one command."""
    return subprocess.run(["/bin/true"], check=True).returncode


class Dask:
    """Two clients of a Dask cluster."""

    def __init__(self, cluster: Any) -> None:
        self._clients = [Client(cluster), Client(cluster)]

    def submit(self, client: int, count: int, *, urgent: bool = False) -> Callable[[], Any]:
        """Implements `Peer.submit()`."""
        futures = self._clients[client].map(true, range(count), pure=False, priority=100 if urgent else 0)
        return lambda: wait(futures)


if __name__ == "__main__":
    with LocalCluster(n_workers=read_parameters()["slots"], threads_per_worker=1, dashboard_address=None) as cluster:
        measure(Dask(cluster), read_parameters())
