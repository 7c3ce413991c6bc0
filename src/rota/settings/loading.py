"""Reads the settings from Django's `ROTA`, then `rota.toml`, then the environment (`ROTA_*`), then flags.

A later source wins. Defaults are applied last, so that a default never hides a value from the file. An unknown or
invalid setting stops the start, with a message that names it and its source. Only this package reads settings from the
environment.
"""

import contextlib
import os
import stat
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final
lazy import difflib

from rota.errors import SettingsError
from rota.formats import dsn as dsns
from rota.settings import django_setting
from rota.settings.checks import Check, stripped
from rota.settings.databases import NAME, NAME_RULE
from rota.settings.fields import (
    CHECKS,
    DATABASE_TABLES,
    LIMIT_TABLES,
    SECRET,
    TABLE_CHECKS,
    URL_VARIABLE,
    Settings,
    in_unit_of,
)
from rota.settings.service_links import is_service_link
lazy from rota.formats.textfiles import TextFileError, parse_toml, read_text

PREFIX: Final = "ROTA_"
DEV_PREFIX: Final = "ROTA_DEV_"
"""These variables configure the `./dev` script and Rota's own tests. They are not settings."""
FILE_VARIABLE: Final = "ROTA_CONFIG"
FILE_NAME: Final = "rota.toml"
DATABASE_VARIABLES: Final = ("PGHOST", "PGHOSTADDR", "PGPORT", "PGDATABASE", "PGUSER", "PGSERVICE")
"""If one of these is set, the PG* variables name a database."""
NEVER_BLANK: Final = frozenset({"exec_token", "metrics_token"})
"""A blank variable counts as unset, except for these: a secret that failed to load must not turn authentication off."""
SHOWN_LENGTH_MAX: Final = 80
ENVIRONMENT: Final = "the environment"
OPTIONS: Final = "options and arguments"
TABLE_PREFIXES: Final = LIMIT_TABLES | {table: f"{PREFIX}{name.upper()}_" for table, name in DATABASE_TABLES.items()}
"""The settings that are tables and can be set in the environment, and the prefix of their variables."""


@dataclass(frozen=True, slots=True)
class _RawValue:
    """A value that is not validated yet, and its source.

    Attributes:
        value: The value as it was read.
        label: The key, variable or flag, as the user wrote it.
        place: The file or the Django setting that has the key, if the value is from one.
    """

    value: Any
    label: str
    place: str | None = None

    def checked(self, check: Check[Any], *, secret: bool = False) -> Any:
        try:
            return check(stripped(self.value) if isinstance(self.value, str) else self.value)
        except ValueError as error:
            raise self.invalid(str(error), secret=secret) from None

    def invalid(self, advice: str, *, secret: bool = False) -> SettingsError:
        shown = "(hidden)" if secret else _short_repr(self.value)
        location = f" in {self.place}" if self.place else ""
        return SettingsError(f"Invalid {self.label} {shown}{location}: {advice}.")


@dataclass(slots=True)
class _Collected:
    """The values read so far. Single values are validated at the end, so that only the winning one is checked.

    Attributes:
        values: The single values.
        tables: The validated entries of each table.
        sources: The source of each single value, and of each entry under the name `table.key`.
    """

    values: dict[str, _RawValue] = field(default_factory=dict)
    tables: dict[str, dict[str, Any]] = field(default_factory=lambda: {name: {} for name in TABLE_CHECKS})
    sources: dict[str, str] = field(default_factory=dict)

    def set_value(self, name: str, raw: _RawValue, *, source: str) -> None:
        self.values[name] = raw
        self.sources[name] = source

    def set_entry(self, table: str, key: str, raw: _RawValue, *, source: str) -> None:
        self.tables[table][key] = raw.checked(TABLE_CHECKS[table], secret=table in DATABASE_TABLES)
        self.sources[f"{table}.{key}"] = source


def load(
    *,
    flags: Mapping[str, Any] | None = None,
    environ: Mapping[str, str] | None = None,
    folder: Path | None = None,
) -> Settings:
    """Reads and validates all settings.

    Args:
        flags: Values from the command line or from code, by field name. None means unset.
        environ: The environment. The default is that of this process.
        folder: Where to look for `rota.toml`, unless `ROTA_CONFIG` names a file. The default is the working folder.
            The one beside a Django project's `manage.py` is read before it.

    Raises:
        SettingsError: A setting is unknown or invalid.
    """
    environ = os.environ if environ is None else environ
    collected = _read_documents(environ, folder)
    _read_environment(environ, collected)
    _read_flags(_with_broker_url(flags or {}, collected), collected)

    values: dict[str, Any] = dict(collected.tables)
    # Every process must see the databases in the same order, which the environment does not guarantee.
    values["databases"] = dict(sorted(values["databases"].items()))
    for name, raw in collected.values.items():
        # A DSN is easily given for `database` by mistake.
        is_secret = name in SECRET or (name == "database" and any(mark in str(raw.value) for mark in ":="))
        values[name] = raw.checked(CHECKS[name], secret=is_secret)
    if "concurrency" in values and collected.values["concurrency"].place is None:
        values["role_concurrency"] = {}
    settings = Settings(**values, fallback_dsn=_fallback_dsn(environ))
    settings._check_databases()
    if settings.heartbeat_s > settings.lease_s / 2:
        raw = collected.values.get("heartbeat_s") or collected.values["lease_s"]
        raise raw.invalid(
            f"heartbeat_s ({settings.heartbeat_s:g}) must be at most half of lease_s ({settings.lease_s:g}), "
            "so that one lost heartbeat does not stop a job"
        )
    return settings


def load_only(*names: str) -> Settings:
    """Reads these settings as `load` does, and leaves the others at their defaults, whatever their variables hold.

    Raises:
        SettingsError: One of these settings is invalid, or `rota.toml` is.
    """
    collected = _read_documents(os.environ, None)
    variables = {PREFIX + name.upper() for name in names}
    _read_environment({name: value for name, value in os.environ.items() if name in variables}, collected)
    return Settings(**{name: raw.checked(CHECKS[name]) for name, raw in collected.values.items() if name in names})


def sources(flags: Mapping[str, Any] | None = None) -> dict[str, str]:
    """Returns the source that `load` takes each given setting from. An entry of a table has the name `table.key`.

    Raises:
        SettingsError: A setting is unknown.
    """
    collected = _read_documents(os.environ, None)
    _read_environment(os.environ, collected)
    _read_flags(flags or {}, collected)
    return collected.sources


def settings_files() -> list[Path]:
    """Returns the files that `load` reads, in that order."""
    return _find_files(os.environ, None)


def is_file_named() -> bool:
    """Whether `ROTA_CONFIG` selects the file."""
    return bool(os.environ.get(FILE_VARIABLE, "").strip())


def is_lost(variable: str, text: str, *, applied: Settings) -> bool:
    """Whether a variable that is not loaded would change a setting that has its default."""
    name = variable.removeprefix(PREFIX).lower()
    # A command may name its app.
    if not variable.startswith(PREFIX) or not text or name == "app":
        return False
    if name not in CHECKS:
        tables = [table for table, prefix in TABLE_PREFIXES.items() if variable.startswith(prefix)]
        return variable == FILE_VARIABLE or name in TABLE_CHECKS or any(not getattr(applied, table) for table in tables)
    default = getattr(Settings(), name)
    try:
        return bool(getattr(applied, name) == default != CHECKS[name](text))
    except ValueError:
        return bool(getattr(applied, name) == default)


def missing_secret(error: SettingsError) -> str | None:
    """Returns the variable of a secret if `load` has raised this error because it is empty."""
    for variable in os.environ:
        is_secret = variable.removeprefix(PREFIX).lower() in NEVER_BLANK or variable.startswith(f"{PREFIX}DSN_")
        if is_secret and variable.startswith(PREFIX) and f"{variable} is empty." in str(error):
            return variable
    return None


def rota_variables() -> dict[str, str]:
    """Returns the ROTA_* variables of this process."""
    return {name: value for name, value in os.environ.items() if name.startswith(PREFIX)}


def postgres_variables() -> dict[str, str]:
    """Returns the PG* variables of this process, which supply the parameters that a DSN leaves out."""
    return {name: value for name, value in os.environ.items() if name.startswith("PG")}


def aws_variables() -> dict[str, str]:
    """Returns the AWS_* variables of this process, for the credential provider `environment`."""
    return {name: value for name, value in os.environ.items() if name.startswith("AWS_")}


def chart_variables() -> dict[str, str]:
    """Returns the variables that the Helm chart gives a worker beside its settings. Older images ignore them."""
    return {name: value for name, value in os.environ.items() if name.startswith("_ROTA_CHART")}


def broker_url() -> str | None:
    """Returns the value of `CELERY_BROKER_URL`, if it is a `rota://` URL."""
    url = os.environ.get("CELERY_BROKER_URL", "")
    return url if dsns.is_broker_url(url) else None


def broker_address(url: str) -> tuple[str | None, str | None]:
    """Returns the DSN and the schema of a `rota://` URL. None leaves either to the settings.

    A URL that names a database leaves nothing to them, so that it means the same in every program.

    Raises:
        SettingsError: The URL is invalid.
    """
    try:
        dsn, schema = url if dsns.parse(url) else None, dsns.broker_options(url).get("schema")
    except dsns.DsnError as error:
        raise SettingsError(f"Invalid rota:// URL: {error}.") from None
    if schema is None:
        return dsn, dsn and Settings().schema
    return dsn, _RawValue(schema, "schema in the rota:// URL").checked(CHECKS["schema"])


def _with_broker_url(flags: Mapping[str, Any], collected: _Collected) -> Mapping[str, Any]:
    """If the DSN is a `rota://` URL, returns the flags with what it names. `--schema` overrides that."""
    url = flags.get("dsn") or getattr(collected.values.get("dsn"), "value", None)
    if not (isinstance(url, str) and dsns.is_broker_url(url)):
        return flags
    dsn, schema = broker_address(url)
    return {**flags, "dsn": dsn, "schema": flags.get("schema") or schema}


def dsn_source(dsn: str) -> str:
    """Names the variable that a DSN came from, for messages."""
    if dsns.is_broker_url(dsn):
        return "the rota:// URL"
    if dsn != stripped(os.environ.get(f"{PREFIX}DSN", "")) and dsn == _fallback_dsn(os.environ):
        return "the PG* variables" if dsn == dsns.ONLY_VARIABLES else URL_VARIABLE
    return f"{PREFIX}DSN"


def path_of(text: str | Path) -> Path:
    """Converts the value of a setting to a path, expanding a leading `~`.

    Raises:
        SettingsError: The home folder is unknown, as in a container that runs as a user without a name.
    """
    try:
        return Path(text).expanduser()
    except RuntimeError:
        raise SettingsError(
            f"Cannot expand {str(text)!r}: the home folder is unknown. Use an absolute path, or set HOME."
        ) from None


def shortened(text: str) -> str:
    """Cuts a name or a value to a length that suits a message."""
    return text if len(text) <= SHOWN_LENGTH_MAX else text[: SHOWN_LENGTH_MAX - 1] + "…"


def _fallback_dsn(environ: Mapping[str, str]) -> str | None:
    """Returns the database that DATABASE_URL or the PG* variables name.

    The URL of another database system is returned if there is nothing else, so that `require_dsn` can report it.
    """
    url = stripped(environ.get(URL_VARIABLE, ""))
    if not dsns.is_for_postgres(url) and any(environ.get(name, "").strip() for name in DATABASE_VARIABLES):
        return dsns.ONLY_VARIABLES
    return url or None


def _find_files(environ: Mapping[str, str], folder: Path | None) -> list[Path]:
    if named := environ.get(FILE_VARIABLE, "").strip():
        path = path_of(named)
        # A file that exists but is inaccessible is reported when it is read.
        with contextlib.suppress(PermissionError):
            if not stat.S_ISREG(_mode_of(path)):
                raise SettingsError(f"{FILE_VARIABLE} names {named}, but there is no such file.")
        return [path]
    folders = [django_setting.project_folder()]
    # The working folder may be inaccessible, as after `sudo -u`, or deleted.
    with contextlib.suppress(OSError):
        folders.append(folder or Path.cwd())
    return [one / FILE_NAME for one in dict.fromkeys(folders) if one is not None and os.path.isfile(one / FILE_NAME)]


def _mode_of(path: Path) -> int:
    """Returns the file mode, or 0 if the path does not exist. Only a `PermissionError` is raised."""
    try:
        return path.stat().st_mode
    except PermissionError:
        raise
    except OSError:
        return 0


def _read_documents(environ: Mapping[str, str], folder: Path | None) -> _Collected:
    """Reads the two sources that have keys and tables."""
    collected = _Collected()
    _read_document(_without_blanks(django_setting.values()), collected, place=django_setting.PLACE)
    for path in _find_files(environ, folder):
        try:
            content = parse_toml(read_text(path))
        except TextFileError as error:
            raise SettingsError(f"{path} cannot be read: {error}.") from None
        _read_document(content, collected, place=str(path))
    return collected


def _without_blanks(content: Mapping[str, Any]) -> dict[str, Any]:
    """Django settings often pass a variable on, so a blank value counts as a blank variable does."""
    blank = {name for name, value in content.items() if isinstance(value, str) and not stripped(value)}
    return {name: value for name, value in content.items() if name not in blank - NEVER_BLANK}


def _read_document(content: Mapping[str, Any], collected: _Collected, *, place: str) -> None:
    for name, value in content.items():
        if name == "database" and isinstance(value, dict):
            raise SettingsError(f"Unknown table [database] in {place}. Did you mean [databases]?")
        if name == "concurrency" and isinstance(value, dict):
            raise SettingsError(f"Unknown table [concurrency] in {place}. Did you mean [role_concurrency]?")
        if name in CHECKS:
            collected.set_value(name, _RawValue(value, name, place), source=place)
        elif name not in TABLE_CHECKS:
            raise SettingsError(f"Unknown setting {shortened(name)} in {place}. {suggestion(name)}")
        elif not isinstance(value, dict):
            advice = "use a dictionary" if place == django_setting.PLACE else f"use a table, [{name}]"
            raise _RawValue(value, name, place).invalid(advice, secret=name in DATABASE_TABLES)
        elif name in DATABASE_TABLES:
            for key, entry in value.items():
                _add_dsn(collected, name, key, _RawValue(entry, f"{name}.{key}", place), source=place)
        else:
            for key, entry in value.items():
                collected.set_entry(name, key, _RawValue(entry, f"{name}.{key}", place), source=place)


def _add_dsn(collected: _Collected, table: str, name: str, raw: _RawValue, *, source: str) -> None:
    """Adds the DSN of a named database to one of `DATABASE_TABLES`."""
    location = f" in {raw.place or raw.label}"
    if not NAME.fullmatch(name.lower()):
        shown = "" if dsns.is_for_postgres(name) else f" {shortened(name)!r}"
        raise SettingsError(f"Invalid database name{shown}{location}: use {NAME_RULE}.")
    if raw.place and name in CHECKS and not dsns.is_for_postgres(str(raw.value)):
        raise SettingsError(f"The setting {name}{location} is inside the table [{table}]. Move it above that line.")
    if raw.place and collected.sources.get(f"{table}.{name.lower()}") == source:
        raise SettingsError(f"The name {name.lower()} appears twice under [{table}]{location}.")
    collected.set_entry(table, name.lower(), raw, source=source)


def _read_environment(environ: Mapping[str, str], collected: _Collected) -> None:
    for variable, value in environ.items():
        if not variable.startswith(PREFIX) or variable == FILE_VARIABLE or variable.startswith(DEV_PREFIX):
            continue
        name = variable.removeprefix(PREFIX).lower()
        table = next((table for table, prefix in TABLE_PREFIXES.items() if variable.startswith(prefix)), None)
        if is_service_link(variable, environ, could_be_setting=name in CHECKS or table is not None):
            continue
        key = variable.removeprefix(TABLE_PREFIXES[table]).lower() if table else ""
        if not stripped(value):
            # A secret that failed to load must not leave a database without workers and migrations.
            if table == "databases" and key not in collected.tables[table]:
                raise SettingsError(f"{variable} is empty. Set it to the URL of that database, or unset it.")
            if name in NEVER_BLANK:
                raise SettingsError(f"{variable} is empty. Set it to the token, or unset it to run without one.")
            continue
        if name in CHECKS:
            collected.set_value(name, _RawValue(value, variable), source=ENVIRONMENT)
        elif table in DATABASE_TABLES:
            _add_dsn(collected, table, key, _RawValue(value, variable), source=ENVIRONMENT)
        elif table:
            collected.set_entry(table, variable, _RawValue(value, variable), source=ENVIRONMENT)
        else:
            raise SettingsError(f"Unknown setting {variable}. {suggestion(name, as_variable=True)}")


def _read_flags(flags: Mapping[str, Any], collected: _Collected) -> None:
    for name, value in flags.items():
        if name in DATABASE_TABLES and value is not None:
            for key, entry in value.items():
                _add_dsn(collected, name, key, _RawValue(entry, f"{name}.{key}"), source=OPTIONS)
        elif value is not None:
            collected.set_value(name, _RawValue(in_unit_of(name, value), f"--{name.replace('_', '-')}"), source=OPTIONS)


def suggestion(name: str, *, as_variable: bool = False) -> str:
    """Returns a sentence that says what to write instead of an unknown setting."""
    if name in django_setting.DJANGO_ONLY:
        return f"Write {PREFIX}{name.upper()} as a setting of its own in Django's settings.py."
    if as_variable and name == "databases":
        return f"Set {PREFIX}DSN_<NAME> for each database."
    if name in ("database_url", "database_dsn"):
        return f"Did you mean {PREFIX + 'DSN' if as_variable else 'dsn'}?"
    for closest in difflib.get_close_matches(name.lower(), CHECKS if as_variable else [*CHECKS, *TABLE_CHECKS], n=1):
        return f"Did you mean {PREFIX + closest.upper() if as_variable else closest}?"
    return "All settings are listed in docs/reference/settings.md."


def _short_repr(value: Any) -> str:
    try:
        return shortened(repr(value))
    except ValueError:
        return "(a number with thousands of digits)"
