"""Options that several commands share, and the loading of a command's settings and app."""

import sys
from math import inf
from typing import Annotated, Any

import click
from click.exceptions import Exit

from rota.cli import database_option
from rota.cli.parameters import Option
from rota.errors import SettingsError
from rota.formats.units import parse_duration
from rota.io.posix_only import require_posix
from rota.queue.payloads.codec import check_text
lazy from rota import settings as settings_module
lazy from rota.app import App
lazy from rota.cli import celery_flags, django_project
lazy from rota.contrib import celery_app
lazy from rota.formats.typed_names import is_blank
lazy from rota.io import preload
lazy from rota.io.importing import import_app
lazy from rota.settings import Settings
lazy from rota.settings.django_setting import django_settings_module
lazy from rota.settings.loading import broker_url

Dsn = Annotated[
    str | None,
    Option(
        "--dsn",
        help="The database URL, or embedded:FOLDER. Default: ROTA_DSN, rota.toml, DATABASE_URL or the PG* variables.",
        metavar="DSN",
    ),
]
Schema = Annotated[str | None, Option("--schema", help="The schema of Rota's tables. Default: rota.", metavar="NAME")]
Json = Annotated[bool, Option("--json", help="Print the result as JSON.")]


def duration_option(name: str, *, help: str, low: float = 0, high: float = inf, unit_s: float = 1) -> Any:
    """Declares an option that takes a duration such as `30s`. Its value, range and plain numbers are in `unit_s`."""

    def parse(text: str | float) -> float:
        try:
            value = inf if str(text).lower() in ("inf", "infinity") else parse_duration(str(text), unit_s=unit_s)
        except ValueError as error:
            raise click.BadParameter(f"{text!r}: {error}.") from None
        if not low <= value <= high:
            limit = f"at least {low * unit_s:,.10g}" if value < low else f"at most {high * unit_s:,.10g}"
            raise click.BadParameter(f"{text!r} is out of range: use {limit} seconds.")
        return value

    return Option(name, type=parse, help=help, metavar="TIME")


def name_option(name: str, *, help: str, metavar: str) -> Any:
    """Declares an option that gives something an exact name, such as a job its tenant. It refuses a blank one."""
    return filter_option(name, help=help, metavar=metavar, changes=True)


def filter_option(name: str, *, help: str, metavar: str, changes: bool = False) -> Any:
    """Declares an option that selects by an exact name.

    If the command `changes` what it selects, it refuses a blank name, such as an unset shell variable.
    """

    def parse(text: str) -> str:
        if changes and is_blank(text):
            raise click.BadParameter("it is empty. Give a name, or leave the option out.")
        check_text(name, text)
        return text

    return Option(name, type=parse, help=help, metavar=metavar)


def confirm(question: str, *, unconfirmed: str, as_json: bool) -> None:
    """Asks for confirmation, and exits unless it is given. `unconfirmed` is the error if the user cannot answer."""
    if as_json:
        raise SettingsError(unconfirmed)
    try:
        agreed = click.confirm(question)
    except click.Abort:
        # Standard input is closed.
        raise SettingsError(unconfirmed) from None
    if not agreed:
        raise Exit(1)


def read_settings(**flags: Any) -> Settings:
    """Loads the settings, with the command's flags overriding the file and the environment.

    A command that has both `--dsn` and `--schema` uses the database, which a Django project may supply, or else
    `CELERY_BROKER_URL`.
    """
    flags = {"database": database_option.given, **flags}
    settings = settings_module.load(flags=flags)
    if not {"dsn", "schema"} <= flags.keys():
        return settings
    if django_project.fetch_setting(settings):
        settings = settings_module.load(flags=flags)
    settings = django_project.with_database(settings)
    if django_project.names_database(settings) or (url := broker_url()) is None:
        return settings
    return settings_module.load(flags=flags | {"dsn": url})


def program_name(given: str | None) -> str | None:
    """Returns the program that the command line names, or else that of the setting `app` or the Django project."""
    return django_project.optional_program(read_settings()) if given is None else given


def require_program(given: str | None) -> str:
    """Like `program_name`, for a command that cannot run without a program."""
    if (name := django_project.program(read_settings().app) if given is None else given) is None:
        raise SettingsError(
            'Missing argument APP. Name your program, as in shop:app, or set it once: app = "shop:app" in rota.toml, '
            "or ROTA_APP. In a Django project, run: python manage.py rota worker"
        )
    return name


def load_app(name: str, *, is_worker: bool = False, **flags: Any) -> App:
    """Imports the program that `name` gives, as `shop:app` or `shop.py:app`, and applies the flags to its app.

    Raises:
        SettingsError: The program cannot be found or imported.
    """
    preload.run()
    with django_project.explaining_setup(name):
        found = _import_program(name, flags, is_worker=is_worker)
        if django_settings_module() is not None or "django.conf" in sys.modules:
            _apply_django_settings(found)
    return found


def _import_program(name: str, flags: dict[str, Any], *, is_worker: bool) -> App:
    if celery_app.is_named_by(name):
        require_posix("A command that loads a Celery app")
        flags, options = celery_flags.translate(flags)
        early = {one: flags.pop(one, None) for one in celery_app.WORKER_FLAGS}
        celery_app.select(name, early, options, is_worker=is_worker)
        from rota.contrib.celery.worker.program import app as found  # noqa: PLC0415 - the import loads the selected app
    else:
        found = import_app(name, App)
        flags = celery_flags.for_rota_app(flags)
    flags = {"database": database_option.given, **flags}
    given = {key: value for key, value in flags.items() if value is not None}
    if given:
        found.override(**given)
    return found


def _apply_django_settings(found: App) -> None:
    if django_project.fetch_setting(found.settings):
        found.override()
    if django_settings_module() is not None and not django_project.names_database(found.settings):
        settings = django_project.with_database(found.settings)
        found.override(dsn=settings.dsn, databases=settings.databases or None, schema=settings.schema)
