"""Reads the settings from `rota.toml`, then the environment (`ROTA_*`), then flags. A later source wins.

Defaults are applied last, so that a default never hides a value from the file. An unknown or invalid setting stops the
start, with a message that names it and its source. No other module reads settings from the environment.
"""

import contextlib
import difflib
import os
import stat
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from rota.errors import SettingsError
from rota.formats import dsn as dsns
from rota.formats.textfiles import TextFileError, parse_toml, read_text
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
TABLE_PREFIXES: Final = LIMIT_TABLES | {table: f"{PREFIX}{name.upper()}_" for table, name in DATABASE_TABLES.items()}
"""The settings that are tables and can be set in the environment, and the prefix of their variables."""


@dataclass(frozen=True, slots=True)
class _RawValue:
    """A value that is not validated yet, and its source.

    Attributes:
        value: The value as it was read.
        label: The key, variable or flag, as the user wrote it.
        file: The file that has the key, if the value is from a file.
    """

    value: Any
    label: str
    file: Path | None = None

    def checked(self, check: Check[Any], *, secret: bool = False) -> Any:
        try:
            return check(stripped(self.value) if isinstance(self.value, str) else self.value)
        except ValueError as error:
            raise self.invalid(str(error), secret=secret) from None

    def invalid(self, advice: str, *, secret: bool = False) -> SettingsError:
        shown = "(hidden)" if secret else _short_repr(self.value)
        location = f" in {self.file}" if self.file else ""
        return SettingsError(f"Invalid {self.label} {shown}{location}: {advice}.")


@dataclass(slots=True)
class _Collected:
    """The values read so far. Single values are validated at the end, so that only the winning one is checked."""

    values: dict[str, _RawValue] = field(default_factory=dict)
    tables: dict[str, dict[str, Any]] = field(default_factory=lambda: {name: {} for name in TABLE_CHECKS})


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

    Raises:
        SettingsError: A setting is unknown or invalid.
    """
    environ = os.environ if environ is None else environ
    collected = _Collected()
    if path := _find_file(environ, folder):
        _read_file(path, collected)
    _read_environment(environ, collected)
    for name, value in _with_broker_url(flags or {}, collected).items():
        if name in DATABASE_TABLES and value is not None:
            for key, entry in value.items():
                _add_dsn(collected, name, key, _RawValue(entry, f"{name}.{key}"))
        elif value is not None:
            collected.values[name] = _RawValue(in_unit_of(name, value), f"--{name.replace('_', '-')}")

    values: dict[str, Any] = dict(collected.tables)
    # Every process must see the databases in the same order, which the environment does not guarantee.
    values["databases"] = dict(sorted(values["databases"].items()))
    for name, raw in collected.values.items():
        # A DSN is easily given for `database` by mistake.
        is_secret = name in SECRET or (name == "database" and any(mark in str(raw.value) for mark in ":="))
        values[name] = raw.checked(CHECKS[name], secret=is_secret)
    if "concurrency" in values and collected.values["concurrency"].file is None:
        values["role_concurrency"] = {}
    settings = Settings(**values, fallback_dsn=_fallback_dsn(environ))
    settings.check_databases()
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
    collected, variables = _Collected(), {PREFIX + name.upper() for name in names}
    if path := _find_file(os.environ, None):
        _read_file(path, collected)
    _read_environment({name: value for name, value in os.environ.items() if name in variables}, collected)
    return Settings(**{name: raw.checked(CHECKS[name]) for name, raw in collected.values.items() if name in names})


def given_names() -> set[str]:
    """Returns the names of the single settings that `rota.toml` or the environment gives."""
    collected = _Collected()
    if path := _find_file(os.environ, None):
        _read_file(path, collected)
    _read_environment(os.environ, collected)
    return set(collected.values)


def missing_secret(error: SettingsError) -> str | None:
    """Returns the variable of a secret if `load` has raised this error because it is empty."""
    for variable in os.environ:
        is_secret = variable.removeprefix(PREFIX).lower() in NEVER_BLANK or variable.startswith(f"{PREFIX}DSN_")
        if is_secret and variable.startswith(PREFIX) and f"{variable} is empty." in str(error):
            return variable
    return None


def postgres_variables() -> dict[str, str]:
    """Returns the PG* variables of this process, which supply the parameters that a DSN leaves out."""
    return {name: value for name, value in os.environ.items() if name.startswith("PG")}


def aws_variables() -> dict[str, str]:
    """Returns the AWS_* variables of this process, for the credential provider `environment`."""
    return {name: value for name, value in os.environ.items() if name.startswith("AWS_")}


def chart_variables() -> dict[str, str]:
    """Returns the variables that the Helm chart gives a worker beside its settings. Older images ignore them."""
    return {name: value for name, value in os.environ.items() if name.startswith("_ROTA_CHART")}


def django_settings_module() -> str | None:
    """Returns the settings module of the Django project that this process belongs to, if there is one."""
    return os.environ.get("DJANGO_SETTINGS_MODULE", "").strip() or None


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


def _find_file(environ: Mapping[str, str], folder: Path | None) -> Path | None:
    if named := environ.get(FILE_VARIABLE, "").strip():
        path = path_of(named)
        # A file that exists but is inaccessible is reported when it is read.
        with contextlib.suppress(PermissionError):
            if not stat.S_ISREG(_mode_of(path)):
                raise SettingsError(f"{FILE_VARIABLE} names {named}, but there is no such file.")
        return path
    # The working folder may be inaccessible, as after `sudo -u`, or deleted.
    with contextlib.suppress(OSError):
        path = (folder or Path.cwd()) / FILE_NAME
        if path.is_file():
            return path
    return None


def _mode_of(path: Path) -> int:
    """Returns the file mode, or 0 if the path does not exist. Only a `PermissionError` is raised."""
    try:
        return path.stat().st_mode
    except PermissionError:
        raise
    except OSError:
        return 0


def _read_file(path: Path, collected: _Collected) -> None:
    try:
        content = parse_toml(read_text(path))
    except TextFileError as error:
        raise SettingsError(f"{path} cannot be read: {error}.") from None
    for name, value in content.items():
        if name == "database" and isinstance(value, dict):
            raise SettingsError(f"Unknown table [database] in {path}. Did you mean [databases]?")
        if name == "concurrency" and isinstance(value, dict):
            raise SettingsError(f"Unknown table [concurrency] in {path}. Did you mean [role_concurrency]?")
        if name in CHECKS:
            collected.values[name] = _RawValue(value, name, path)
        elif name not in TABLE_CHECKS:
            raise SettingsError(f"Unknown setting {shortened(name)} in {path}. {_suggestion(name)}")
        elif not isinstance(value, dict):
            raise _RawValue(value, name, path).invalid(f"use a table, [{name}]", secret=name in DATABASE_TABLES)
        elif name in DATABASE_TABLES:
            for key, entry in value.items():
                _add_dsn(collected, name, key, _RawValue(entry, f"{name}.{key}", path))
        else:
            for key, entry in value.items():
                collected.tables[name][key] = _RawValue(entry, f"{name}.{key}", path).checked(TABLE_CHECKS[name])


def _add_dsn(collected: _Collected, table: str, name: str, raw: _RawValue) -> None:
    """Adds the DSN of a named database to one of `DATABASE_TABLES`."""
    location = f" in {raw.file or raw.label}"
    if not NAME.fullmatch(name.lower()):
        shown = "" if dsns.is_for_postgres(name) else f" {shortened(name)!r}"
        raise SettingsError(f"Invalid database name{shown}{location}: use {NAME_RULE}.")
    if raw.file and name in CHECKS and not dsns.is_for_postgres(str(raw.value)):
        raise SettingsError(f"The setting {name}{location} is inside the table [{table}]. Move it above that line.")
    if raw.file and name.lower() in collected.tables[table]:
        raise SettingsError(f"The name {name.lower()} appears twice under [{table}]{location}.")
    collected.tables[table][name.lower()] = raw.checked(TABLE_CHECKS[table], secret=True)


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
            collected.values[name] = _RawValue(value, variable)
        elif table in DATABASE_TABLES:
            _add_dsn(collected, table, key, _RawValue(value, variable))
        elif table:
            collected.tables[table][variable] = _RawValue(value, variable).checked(TABLE_CHECKS[table])
        else:
            raise SettingsError(f"Unknown setting {variable}. {_suggestion(name, as_variable=True)}")


def _suggestion(name: str, *, as_variable: bool = False) -> str:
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
