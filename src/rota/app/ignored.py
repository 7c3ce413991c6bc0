"""Reports where an app's settings came from, and what a program has written that takes no effect."""

from typing import Final

from rota.app.declarations import Declarations
from rota.io.logs import sources
from rota.io.logs.log import get_logger
from rota.io.postgres import framework
from rota.settings import django_setting
from rota.settings.unread import unread_settings

log: Final = get_logger("rota.worker")


def log_sources(app: Declarations) -> None:
    """Logs where the app's settings came from."""
    if app._given_settings is None:
        sources.log_sources(app._flags)
    else:
        sources.log_source("a Settings object of the program")


def log_ignored(app: Declarations, *, runs_tasks: bool = True) -> None:
    """Logs a warning for each setting that the app ignores, and for the code that its worker does not run."""
    if django_setting.is_loaded() and framework.current.log_ignored is not None:
        framework.current.log_ignored(app, runs_tasks=runs_tasks)
        return
    log_unread(unread_settings())


def log_unread(advice: list[str]) -> None:
    """Logs a warning for each setting that takes no effect."""
    for one in advice:
        log.warning("some settings are not read", advice=one)


def log_skipped(advice: list[str]) -> None:
    """Logs a warning for each task or schedule that does not run."""
    for one in advice:
        log.warning("some code is not run", advice=one)
