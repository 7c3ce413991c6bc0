"""The peers of the exec server: HyperQueue and Dask, each with a local cluster.

They are installed once, in a separate environment in the user's cache directory.
"""

import json
from pathlib import Path
from typing import Final

from bench import environments
from bench.machine import BackgroundLoad
from bench.queue.peers import cache
from bench.report import Sample
from bench.slots.workloads import SLOTS

HERE: Final = Path(__file__).parent
PEERS: Final = ("hyperqueue", "dask")
TIMEOUT_S: Final = 600.0


def install() -> None:
    """Creates or updates the peers' environment.

    Raises:
        NotInstalled: The installation failed.
    """
    environments.install(_venv(), HERE / "peers.txt", "HyperQueue and Dask")


async def measure(load: BackgroundLoad, peer: str, *, count: int, backlog: int = 0, idle_s: float = 0) -> list[Sample]:
    """Measures a peer's fairness if `backlog` is given, its idle CPU if `idle_s` is, and otherwise its rate.

    Args:
        load: The monitor of the background load.
        peer: One of `PEERS`.
        count: The number of commands from which the rate is computed.
        backlog: The number of commands that another client queues ahead of the measured one.
        idle_s: How long to leave the peer idle.
    """
    since = load.reading()
    parameters = json.dumps({"count": count, "backlog": backlog, "idle_s": idle_s, "slots": SLOTS})
    program = HERE / "peer_hosts" / f"{peer}.py"
    results: dict[str, float] = await environments.run_program(
        _venv(), program, parameters, name=peer, timeout_s=TIMEOUT_S
    )
    others = load.share(since)
    return [Sample(f"{key}.{peer}", value, others) for key, value in results.items()]


def _venv() -> Path:
    return cache() / "slots"
