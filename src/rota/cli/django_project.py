"""Takes a command's database, program and settings from the Django project that DJANGO_SETTINGS_MODULE names."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from importlib.util import find_spec
from typing import Final

lazy from django.conf import settings as project_settings
lazy from django.core.exceptions import ImproperlyConfigured
lazy from django.utils.connection import ConnectionDoesNotExist

from rota.errors import SettingsError
from rota.formats.dsn import is_for_postgres
from rota.settings import Settings, django_setting
from rota.settings.django_setting import django_settings_module
lazy from rota.cli import messages
lazy from rota.contrib.django import conf, dsn, project
lazy from rota.io import preload
lazy from rota.io.importing import ProgramImportError, add_working_folder, import_module
lazy from rota.io.logs.redaction import redact_whole

PROGRAM: Final = "rota.contrib.django.worker:app"
"""The program that has a Django project's tasks and handlers."""
IMPORT_S: Final = 30
"""How long a command that does not need the Django project waits for its settings."""


def program(named: str | None) -> str | None:
    """Returns the program of a command whose command line names none.

    In a Django project that has installed Rota's app, Django is then set up before the program is imported, and the
    project's database takes precedence over DATABASE_URL, as with manage.py.

    Args:
        named: The setting `app`, which takes precedence over `PROGRAM`.

    Raises:
        SettingsError: The Django settings cannot be imported.
    """
    if not _import_settings():
        return named
    if not conf.is_installed():
        return named
    preload.request(project.STARTUP_MODULE)
    return named or PROGRAM


def optional_program(settings: Settings) -> str | None:
    """Like `program`, for a command that also works without one. It keeps a database that is named elsewhere."""
    if settings.app is not None:
        return program(settings.app)
    try:
        return program(None) if preload.requested() is not None or not names_database(settings) else None
    except SettingsError:
        # `with_database` reports this, unless --dsn makes the Django settings unnecessary.
        return None


def names_database(settings: Settings) -> bool:
    """Whether Rota's own settings, DATABASE_URL or the PG* variables name a PostgreSQL database."""
    return bool(
        settings.dsn or settings.databases or (settings.fallback_dsn and is_for_postgres(settings.fallback_dsn))
    )


def supplies_database(settings: Settings) -> bool:
    """Whether a Django project's database would be used with these settings.

    DATABASE_URL and the PG* variables take precedence over Django, except in a command that manage.py has started,
    or that runs the project's program.
    """
    return not (settings.dsn or settings.databases) and (
        preload.requested() is not None or not names_database(settings)
    )


def with_database(settings: Settings) -> Settings:
    """Returns the settings with the Django project's database and schema, if there is a project and it supplies them.

    Raises:
        SettingsError: The Django settings cannot be imported, or their database is not PostgreSQL.
    """
    if not (supplies_database(settings) and _import_settings()):
        return settings
    schema = conf.schema() if settings.schema == Settings().schema else settings.schema
    try:
        return replace(settings, schema=schema, **dsn.project_databases())
    except (ImproperlyConfigured, ConnectionDoesNotExist) as error:
        raise SettingsError(f"The database in {django_settings_module()} cannot be used: {error}") from None


def fetch_setting(settings: Settings) -> bool:
    """Makes the Django setting `ROTA` available, and returns whether the settings must be loaded again for it.

    Raises:
        SettingsError: The command needs the project's database, and the Django settings cannot be imported.
    """
    if django_setting.is_available() or django_settings_module() is None or find_spec("django") is None:
        return False
    if supplies_database(settings):
        _import_settings()
        hasattr(project_settings, "ROTA")  # The first use loads them.
    else:
        _fetch_through_child()
    return bool(django_setting.values() or django_setting.project_folder())


def _fetch_through_child() -> None:
    """This command does not need the project, whose settings may print, change the environment or fail to import."""
    argv = [sys.executable, "-P", "-m", "rota.cli.django_export"]
    try:
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, timeout=IMPORT_S, check=False)  # noqa: S603
    except subprocess.TimeoutExpired:
        cause = f"It took more than {IMPORT_S} seconds."
    else:
        if done.stdout:
            django_setting.inherit(done.stdout.decode())
            return
        cause = redact_whole(done.stderr.decode(errors="replace").strip().rpartition("\n")[2])
    django_setting.inherit(django_setting.exported())  # An empty copy, so that the warning is not repeated.
    advice = f"{django_settings_module()} cannot be imported, so the Django setting ROTA is ignored. {cause}"
    messages.warn(advice, as_json="--json" in sys.argv)


@contextmanager
def explaining_setup(name: str) -> Iterator[None]:
    """Replaces Django's errors for a program that is used before the project is set up."""
    try:
        yield
    except Exception as error:
        if not _lacks_setup(error.__cause__ if isinstance(error, ProgramImportError) else error):
            raise
        raise SettingsError(
            f"{name} needs its Django project. Start this command with: python manage.py rota. Or set "
            f'DJANGO_SETTINGS_MODULE, such as mysite.settings, and replace the argument by ROTA_APP = "{name}" in '
            "the Django settings."
        ) from None


def _lacks_setup(error: BaseException | None) -> bool:
    if (errors := sys.modules.get("django.core.exceptions")) is None or preload.requested() is not None:
        return False
    if isinstance(error, errors.ImproperlyConfigured):
        return django_settings_module() is None and not django_setting.is_loaded()
    return isinstance(error, errors.AppRegistryNotReady) and not sys.modules["django.apps"].apps.loading


def development_settings(settings: Settings) -> Settings:
    """Returns the settings that name the databases of `rota dev`, if any do. Call it after `program`."""
    return settings if preload.requested() is None else with_database(settings)


def _import_settings() -> bool:
    """Imports the Django settings. Returns False if there is no Django project."""
    name = django_settings_module()
    if name is None or find_spec("django") is None:
        return False
    add_working_folder()
    try:
        import_module(name)
    except SettingsError as error:
        error.args = (f"The Django settings (DJANGO_SETTINGS_MODULE) cannot be read. {error}",)
        raise
    return True
