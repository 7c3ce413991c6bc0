"""The Django app configuration."""

from contextlib import suppress

from django.apps import AppConfig
from django.core import checks
from django.core.signals import setting_changed
from django.db import router
from django.db.backends.signals import connection_created
from django.db.models.signals import post_migrate, pre_migrate

from rota.contrib.django import atomic, cleanup, conf, isolation, migration_order, project, queries
from rota.contrib.django.router import JobRouter
from rota.errors import SettingsError
from rota.formats.hints import MANAGE_PY, ROTA
from rota.io import command_name
from rota.io.postgres import framework


class RotaConfig(AppConfig):
    """Rota's Django app, with the label `rota`."""

    name = "rota.contrib.django"
    label = "rota"
    verbose_name = "Background work"
    default_auto_field = "django.db.models.BigAutoField"

    def ready(self) -> None:
        """Installs the router, the system check, and the hooks for the connections of jobs and for tests."""
        ROTA.text = command_name.inherited(MANAGE_PY)
        conf.check_atomic_enqueue()
        atomic.TRANSACTIONS.watch_from_start()
        if not any(isinstance(installed, JobRouter) for installed in router.routers):
            router.routers.insert(0, JobRouter())
        with suppress(SettingsError):  # The first use reports an invalid ROTA_DATABASES.
            framework.register(migration_advice=_migration_advice())
        connection_created.connect(queries.end_with_process)
        isolation.DATABASES.record_real_names()
        isolation.install()
        connection_created.connect(cleanup.prepare)
        pre_migrate.connect(migration_order.on_pre_migrate, sender=self)
        post_migrate.connect(migration_order.on_post_migrate, sender=self)
        post_migrate.connect(cleanup.on_post_migrate, sender=self)
        cleanup.prepare()
        setting_changed.connect(project.on_setting_changed)
        checks.register(project.check)
        # Importing the backend registers its system checks, even if no task has been imported yet.
        conf.task_backends()


def _migration_advice() -> str:
    flags = ("" if alias == "default" else f" --database {alias}" for alias in conf.aliases())
    commands = " && ".join(f"python manage.py migrate{flag}" for flag in flags)
    return f"Run: {commands} (or, if Django does not manage this database: {ROTA} migrate up)"
