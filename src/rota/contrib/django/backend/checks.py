"""The system checks of `RotaBackend`. They do not connect to the database."""

from collections.abc import Iterator
from typing import Any

from django.core.checks import Error, Warning

from rota.contrib.django import conf, project
from rota.contrib.django.dsn import project_dsn
from rota.contrib.django.isolation import DATABASES
from rota.errors import RotaError
from rota.formats import dsn
from rota.io.importing import ProgramImportError
from rota.io.postgres.parameters import defaults_for


def messages(backend: Any) -> list[Any]:
    """Returns the errors and warnings about a backend. Those about the project come from its first backend only."""
    try:
        backend.check_settings()
    except RotaError as error:
        return [Error(str(error), id="rota.E003")]
    return list(_about_project()) if backend.alias == next(iter(conf.task_backends()), None) else []


def _about_project() -> Iterator[Any]:
    if not conf.is_installed():
        yield Error('RotaBackend needs "rota.contrib.django" in INSTALLED_APPS, for its tables.', id="rota.E001")
        return
    try:
        if not DATABASES.lacks_postgres():
            conf.connection()
    except RotaError as error:
        yield Error(str(error), id="rota.E002")
        return
    try:
        app = project.project_app()
        app._handlers  # noqa: B018 - validates them
    except RotaError as error:
        yield Error(str(error), hint=error.traceback if isinstance(error, ProgramImportError) else None, id="rota.E004")
        return
    if DATABASES.is_testing():
        return
    settings = app.settings
    served = settings.databases.values() or [settings.dsn or settings.fallback_dsn or project_dsn()]
    if _database(project_dsn()) not in map(_database, served) or settings.schema != conf.schema():
        yield Warning(
            f"Tasks are enqueued in the schema {conf.schema()!r} of Django's database {conf.alias()!r}, "
            "but the workers have a database address or a schema of their own.",
            hint="Give the workers the same host, port, database name and schema. "
            "If both addresses lead to one database, as through a pooler, silence this check.",
            id="rota.W001",
        )


def _database(address: str) -> object:
    """Returns the servers and the database name, which do not depend on a DSN's spelling, password or options."""
    try:
        given = dsn.parse(address)
        parameters = defaults_for(given) | given
        return set(dsn.hosts_of(parameters)), parameters.get("dbname") or parameters.get("user")
    except dsn.DsnError:
        return address
