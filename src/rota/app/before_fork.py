"""Loads what an app would load on first use. A worker imports this module before it forks, so that its forks share it.

The clients of exec servers and runners are left out, because few programs use them.
"""

import importlib
from typing import Final

from rota.queue.io.statements import queue_sql

MODULES: Final = (
    "app.compute_clients", "interfaces.opening", "io.actor", "io.host", "io.run_command", "objects.io.client",
    "queue.client.io.batches", "queue.client.io.results", "queue.client.io.routing", "queue.client.io.streams",
    "queue.io.store", "queue.monitor.overview", "queue.status", "tasks.io.schedules", "webhooks.io.client",
    "worker.claiming.budget", "worker.io.hooks.backend", "worker.completions.time_limit",
)  # fmt: skip

for _name in MODULES:
    importlib.import_module(f"rota.{_name}")
queue_sql("enqueue.sql", "rota")  # The first statement reads the files of all.
