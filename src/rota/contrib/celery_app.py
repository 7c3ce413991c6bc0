"""Recognizes a Celery app where a `rota.App` is expected, without importing Celery."""

import json
import os
import sys
from collections.abc import Mapping
from typing import Any, Final

from rota.app import App
from rota.errors import SettingsError
from rota.io.importing import ProgramImportError, import_app

VARIABLE: Final = "_ROTA_CELERY"
"""Passes the arguments of `select` to `rota.contrib.celery.worker.program`, also in other processes."""
WORKER_FLAGS: Final = ("queue", "role", "concurrency", "log_level")
"""The flags that decide how a Celery app is set up. `select` takes them."""
NEEDS_CELERYS_WORKER: Final = "rota worker ignores it. Run celery worker to use it."


def is_named_by(name: str) -> bool:
    """Imports a program such as `shop.celery:app`, and returns whether its app is Celery's and not Rota's."""
    return not _has(name, App) and "celery.app" in sys.modules and _has(name, sys.modules["celery.app"].Celery)


def is_loaded() -> bool:
    """Returns whether this process has loaded a Celery app as its program."""
    return "rota.contrib.celery.worker.program" in sys.modules


def _has(name: str, app_type: type) -> bool:
    try:
        import_app(name, app_type)
    except ProgramImportError:
        raise
    except SettingsError:
        return False
    return True


def select(name: str, flags: Mapping[str, Any], options: Mapping[str, Any], *, is_worker: bool) -> None:
    """Names the app that `rota.contrib.celery.worker.program` loads on import.

    `flags` are Rota's settings, and `options` the flags of `celery worker`. Only a worker sends Celery's start signals.
    """
    os.environ.update({VARIABLE: json.dumps([name, is_worker, flags, options])})
