"""Reports where an app's settings came from, and what a program has written that takes no effect."""

from functools import partial
from typing import Final

from rota.app.declarations import Declarations
from rota.errors import SettingsError
from rota.io.logs import sources
from rota.io.logs.log import get_logger
from rota.io.postgres import framework
from rota.settings import django_setting
from rota.settings.loading import is_lost
from rota.settings.unread import unread_settings

log: Final = get_logger("rota.worker")


def log_sources(app: Declarations) -> None:
    """Logs where the app's settings came from."""
    if app._given_settings is None:
        sources.log_sources(app._flags)
    else:
        sources.log_source("a Settings object of the program")


def log_ignored(app: Declarations, *, runs_tasks: bool = True) -> None:
    """Raises `SettingsError` for a setting that the app ignores, and logs the code that its worker does not run."""
    if django_setting.is_loaded() and framework.current.log_ignored is not None:
        framework.current.log_ignored(app, runs_tasks=runs_tasks)
        return
    refuse_unread(unread_settings(partial(is_lost, applied=app.settings)))


def refuse_unread(advice: list[str]) -> None:
    """Raises `SettingsError` with the advice about the settings that take no effect, if there is any."""
    if advice:
        raise SettingsError(" ".join(advice))


def log_skipped(advice: list[str]) -> None:
    """Logs a warning for each task or schedule that does not run."""
    for one in advice:
        log.warning("some code is not run", advice=one)
