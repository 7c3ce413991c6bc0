"""The peer for the `op` workload: request and reply over the NATS message bus.

NATS is installed once, in a separate environment in the user's cache directory.
"""

from pathlib import Path
from typing import Final

from bench import environments
from bench.machine import BackgroundLoad
from bench.queue.peers import cache
from bench.report import Sample

HERE: Final = Path(__file__).parent
TIMEOUT_S: Final = 120.0


def install() -> None:
    """Creates or updates the NATS environment.

    Raises:
        NotInstalled: The installation failed.
    """
    environments.install(_venv(), HERE / "peers.txt", "NATS")


async def measure(load: BackgroundLoad, times: int) -> list[Sample]:
    """Measures the median latency of `times` requests."""
    since = load.reading()
    program = HERE / "peer_hosts" / "request_reply.py"
    results = await environments.run_program(_venv(), program, str(times), name="NATS", timeout_s=TIMEOUT_S)
    return [Sample("op.nats", results["op"], load.share(since))]


def _venv() -> Path:
    return cache() / "runners"
