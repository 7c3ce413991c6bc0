"""Loads what an app would load on first use. A worker imports this module before it forks, so that its forks share it.

That is every module of Rota's that is imported lazily, directly or not, except for those in `LEFT_OUT`.
"""

import importlib
import sys
from contextlib import suppress
from typing import Final

from rota.queue.io.statements import queue_sql

LEFT_OUT: Final = (
    # Few jobs use these, and some import large libraries.
    "rota.runners.", "rota.slots.", "rota.objects.io.from_settings", "rota.objects.io.visibility",
    "rota.webhooks.io.deliverer", "rota.tasks.io.jobs", "rota.queue.monitor.io.", "rota.io.postgres.embedded.",
    "rota.io.postgres.upgrade", "rota.io.net.", "rota.io.health.server", "rota.io.logs.output",
    # The process that needs these has loaded them, and a child process needs none.
    "rota.cli.", "rota.console.", "rota.contrib.", "rota.app.worker_setup", "rota.worker.io.worker",
)  # fmt: skip


def _import_lazy_modules() -> None:
    seen: set[str] = set()
    while names := sys.lazy_modules - seen:
        seen |= names
        for name in sorted(names):
            if name.startswith("rota.") and not name.startswith(LEFT_OUT):
                with suppress(ModuleNotFoundError):  # The set also has the names that are imported from a module.
                    importlib.import_module(name)


_import_lazy_modules()
queue_sql("enqueue.sql", "rota")  # The first statement reads the files of all.
