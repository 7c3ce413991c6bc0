"""Gives the same advice in `manage.py check` and at a worker's start. SILENCED_SYSTEM_CHECKS applies to both.

All of it is warnings, because a system check's error would stop `migrate` and `runserver` too.
"""

import sys
from collections.abc import Callable
from typing import Any, Final

from django.apps import apps
from django.conf import settings
from django.core.checks import Warning

from rota.app import ignored
from rota.app.declarations import Declarations
from rota.contrib.django import conf, discovery
from rota.contrib.django.checks.settings import Ignored, ignored_settings
from rota.contrib.django.checks.tasks import ignored_tasks, unimported_modules
from rota.errors import RotaError, SettingsError

SETTING: Final = "rota.W002"
TASK: Final = "rota.W003"
START: Final = "rota.W004"
MODULE: Final = "rota.W005"
"""A correct project can get this one, so it can be silenced alone."""


def log_ignored(app: Declarations, *, runs_tasks: bool) -> None:
    """Does the work of `rota.app.ignored.log_ignored` in a Django project."""
    if SETTING not in settings.SILENCED_SYSTEM_CHECKS:
        ignored.refuse_unread([one.advice for one in _setting_advice(app) if one.is_lost])
    if not (runs_tasks and apps.ready):
        return
    if TASK not in settings.SILENCED_SYSTEM_CHECKS:
        ignored.log_skipped(list(ignored_tasks(app)))
    if MODULE not in settings.SILENCED_SYSTEM_CHECKS:
        ignored.log_skipped(list(unimported_modules()))


def warnings(load_app: Callable[[], Declarations]) -> list[Any]:
    """Imports the project's tasks as a worker does, and returns the warnings of the system check."""
    try:
        app = load_app()
        if conf.task_backends():
            _ = app._handlers
    except RotaError as error:
        return [] if conf.task_backends() else [_cannot_start(error)]  # The backend's check reports it.
    try:
        _validate(app)
    except RotaError as error:
        return [_cannot_start(error)]
    return [
        *(Warning(one.advice, id=SETTING) for one in _setting_advice(app)),
        *(Warning(advice, id=TASK) for advice in ignored_tasks(app)),
        *(Warning(advice, id=MODULE) for advice in unimported_modules()),
    ]


def _cannot_start(error: RotaError) -> Any:
    return Warning(f"A worker cannot start. {error}", hint=getattr(error, "traceback", None), id=START)


def _validate(app: Declarations) -> None:
    _ = app.settings
    discovery.require_all()
    app._check_declarations()
    # The settings may name Celery's tasks and queues, which only its worker adds to the app.
    if app._functions and "celery" not in sys.modules:
        app._taken()


def _setting_advice(app: Declarations) -> list[Ignored]:
    try:
        return ignored_settings(app)
    except SettingsError as error:
        # An app with a `Settings` object of its own runs although another source is invalid.
        return [Ignored(str(error), is_lost=False)]
