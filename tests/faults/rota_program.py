"""The `rota` command for fault tests, with timing and versions adjustable through environment variables.

- FAULTS_GATE: a file to wait for after the imports and before starting.
- FAULTS_PING_S: the ping interval and timeout on both ends of an exec connection.
- FAULTS_OLD: makes an exec server offer only the two legacy routes, without the broker.
- FAULTS_LEASE_S: the lease time of runners. Related timeouts are scaled with it.
"""

import functools
import os
import time
from pathlib import Path

from rota.cli.main import main
from rota.slots.client.io import connection
from rota.slots.server.io import main as execserver
from rota.slots.server.io import server


def run() -> None:
    """Runs the command line."""
    if gate := os.environ.get("FAULTS_GATE"):
        print("waits at the gate", flush=True)
        while not Path(gate).exists():
            time.sleep(0.02)
    if ping_s := os.environ.get("FAULTS_PING_S"):
        connection.PING_EVERY_S = connection.PING_TIMEOUT_S = float(ping_s)  # type: ignore[misc]
        execserver.Listen = functools.partial(server.Listen, ping_s=float(ping_s))  # type: ignore[misc, assignment]
    if os.environ.get("FAULTS_OLD"):
        from tests.integration.slots.real_exec_server import OldExecServer

        execserver.ExecServer = OldExecServer  # type: ignore[misc]
    if lease_s := os.environ.get("FAULTS_LEASE_S"):
        from tests.faults.runner_times import shorten

        shorten(float(lease_s))
    main()


if __name__ == "__main__":
    run()
