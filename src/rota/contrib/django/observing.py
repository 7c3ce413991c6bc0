"""Begins to observe the project's import for `manage.py rota worker`, which sets up Django before the command runs."""

import sys

from rota.settings.django_setting import django_settings_module


def begin_if_worker() -> None:
    """Called when Django imports Rota's app, which precedes all models and `ready` methods."""
    if sys.platform == "linux" and sys.argv[1:3] == ["rota", "worker"]:
        begin(django_settings_module() or "django")


def begin(first: str) -> None:
    """Observes all further imports, and probes the earlier ones, starting with `first`. Safe to repeat."""
    from rota.io.process.forks import import_probe, import_watch  # noqa: PLC0415 - only for workers

    if not import_watch.watch.cache_info().currsize:
        earlier = import_probe.start(first, trusted=("django", "asgiref", "sqlparse"))
        import_watch.watch().earlier = earlier


def end() -> None:
    """Ends the observation, if it has begun. Its probe must not be left behind."""
    import_watch = sys.modules.get("rota.io.process.forks.import_watch")
    if import_watch is not None and import_watch.watch.cache_info().currsize:
        import_watch.watch().end()
