"""The measurements common to all peers. This runs in the peers' environment, so it cannot import Rota."""

import json
import sys
import time
from collections.abc import Callable
from typing import Any, Protocol

import psutil


class Peer(Protocol):
    """A local cluster with two clients."""

    def submit(self, client: int, count: int, *, urgent: bool = False) -> Callable[[], Any]:
        """Submits `count` runs of `/bin/true` as the given client. Returns a function that waits for all of them."""
        ...


def measure(peer: Peer, parameters: dict[str, Any]) -> None:
    """Runs the requested measurement and prints its results as one line of JSON.

    `rate` is commands per second. `fair` is the number of another client's commands that a single command waits for,
    estimated as its waiting time multiplied by the rate. `urgent` is the same for a command with a higher priority.
    `idle` is milliseconds of CPU per second while the cluster has no work.
    """
    peer.submit(0, 50)()
    started_at = time.perf_counter()
    peer.submit(0, parameters["count"])()
    rate = parameters["count"] / (time.perf_counter() - started_at)
    if parameters["backlog"]:
        results = {
            name: rate * _waiting_time_s(peer, parameters["backlog"], urgent=name == "urgent")
            for name in ("fair", "urgent")
        }
    elif parameters["idle_s"]:
        before = _cpu_s()
        time.sleep(parameters["idle_s"])
        results = {"idle": (_cpu_s() - before) / parameters["idle_s"] * 1000}
    else:
        results = {"rate": rate}
    print(json.dumps(results), flush=True)


def _waiting_time_s(peer: Peer, backlog: int, *, urgent: bool) -> float:
    wait_for_backlog = peer.submit(0, backlog)
    time.sleep(0.2)  # Let the backlog start running.
    started_at = time.perf_counter()
    peer.submit(1, 1, urgent=urgent)()
    waited_s = time.perf_counter() - started_at
    wait_for_backlog()
    return waited_s


def read_parameters() -> dict[str, Any]:
    """Returns the parameters that were passed as JSON on the command line."""
    parameters: dict[str, Any] = json.loads(sys.argv[1])
    return parameters


def _cpu_s() -> float:
    own = psutil.Process()
    return sum(sum(process.cpu_times()[:2]) for process in [own, *own.children(recursive=True)])
