"""The parts of database access that need no server: displaying DSNs, schema names, and error translation."""

import errno
import importlib.resources
from typing import Any

import asyncpg
import pytest

from rota.errors import DatabaseAway, DatabaseError, SchemaError, SettingsError
from rota.io.postgres import database as postgres
from rota.io.postgres.database import (
    Database,
    Target,
    channel,
    check_schema_name,
    connect,
    fill_in,
    show_dsn,
    to_rota_error,
)

TARGET = Target("postgresql://app:hunter2@db:5432/shop?sslmode=require", schema="jobs")


# --- displaying a DSN ---


@pytest.mark.parametrize(
    ("dsn", "shown"),
    [
        ("postgresql://app:hunter2@db:5432/shop?sslmode=require", "postgresql://db:5432/shop"),
        ("postgres://app@db/shop", "postgresql://db/shop"),
        ("postgresql://db", "postgresql://db"),
        ("postgresql:///shop", "postgresql://local socket/shop"),
        ("postgresql://rota@/rota?host=%2Frun&port=5432", "postgresql://local socket/rota"),
        ("postgresql://app:hunter2@one:5432,two:5433/shop", "postgresql://one:5432,two:5433/shop"),
        ("postgresql://app:hunter2@[::1]:5432/shop", "postgresql://[::1]:5432/shop"),
        ("postgresql://db/shop?user=app@home&password=hunter2", "postgresql://db/shop"),
        # Malformed: nothing that may be part of the password is shown.
        ("postgresql://app:hun@ter2@db/shop", "postgresql://db/shop"),
        ("postgresql://app:hun/ter2@db/shop", "postgresql://db/shop"),
        ("postgresql://app:hun?ter2@db/shop", "postgresql://db/shop"),
        ("postgresql://app:hun#ter2@db/shop", "postgresql://db/shop"),
        ("postgresql://app:hunter2", "postgresql://…"),
        ("postgresql://app:hunter2/shop", "postgresql://…"),
        ("postgresql://app:hunter2@[::1/shop", "postgresql://…"),
        ("host=db password=hunter2", "postgresql://db"),
        ("app:hunter2@db/shop", "an address that is not postgresql://…"),
        ("mysql://app:hunter2@db/shop", "an address that is not postgresql://…"),
        ("", "an address that is not postgresql://…"),
    ],
)
def test_an_address_is_shown_without_user_password_and_query(dsn: str, shown: str) -> None:
    assert show_dsn(dsn) == shown
    assert Target(dsn).shown == shown


# --- schemas ---


@pytest.mark.parametrize("name", ["rota", "_", "a", "jobs_2", "s" * 41])
def test_plain_schema_names_are_accepted(name: str) -> None:
    assert check_schema_name(name) == name
    assert len(channel(name)) <= 63, "a channel's name is an identifier"


@pytest.mark.parametrize("name", ["", "Rota", "1st", "pg_rota", "a b", 'a"b', "a'b", "a.b", "rota\n", "ä", "s" * 42])
def test_names_that_need_quoting_are_refused(name: str) -> None:
    with pytest.raises(SettingsError, match="Invalid schema name"):
        check_schema_name(name)
    with pytest.raises(SettingsError):
        fill_in("SELECT 1", schema=name)


def test_the_schema_is_filled_in_as_psql_would() -> None:
    text = "SELECT ':schema' FROM :\"schema\".jobs WHERE :'schema' = $1; LISTEN :'channel'"
    assert fill_in(text, schema="jobs") == "SELECT ':schema' FROM \"jobs\".jobs WHERE 'jobs' = $1; LISTEN 'jobs_wake'"


def test_a_statement_is_read_from_its_file() -> None:
    text = postgres.statement("rota.queue.io.sql", "wake.sql", "jobs")
    assert '"jobs".' in text and ':"schema"' not in text
    with pytest.raises(KeyError):
        postgres.statement("rota.queue.io.sql", "nothing.sql", "jobs")


def test_loading_one_statement_loads_all(monkeypatch: pytest.MonkeyPatch) -> None:
    """Later the process may have no file descriptors left, or the files may belong to another version."""
    names = [
        file.name for folder in importlib.resources.files("rota.queue.io.sql").iterdir() for file in folder.iterdir()
    ]
    postgres.statement("rota.queue.io.sql", "wake.sql", "early")

    def gone(_package: str) -> Any:
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(importlib.resources, "files", gone)
    read = [postgres.statement("rota.queue.io.sql", name, "late") for name in names if name.endswith(".sql")]
    assert len(read) > 50 and all(read)


# --- error translation ---


@pytest.mark.parametrize(
    ("error", "expected", "message"),
    [
        (asyncpg.InvalidPasswordError("no"), DatabaseError, "refuses this user or password. Check ROTA_DSN."),
        (asyncpg.InvalidAuthorizationSpecificationError("no"), DatabaseError, "refuses this user or password"),
        (asyncpg.InvalidCatalogNameError("no"), DatabaseError, "does not exist. Create it, or correct ROTA_DSN."),
        (asyncpg.UndefinedTableError("no"), SchemaError, "Run: rota migrate up"),
        (asyncpg.UndefinedFunctionError("no"), SchemaError, "Run: rota migrate up"),
        (
            asyncpg.InvalidSchemaNameError("no"),
            SchemaError,
            "The schema 'jobs' in postgresql://db:5432/shop is missing",
        ),
        (
            asyncpg.ProtocolViolationError("unsupported startup parameter: jit"),
            SettingsError,
            "Set ROTA_POOLER=transaction",
        ),
        (asyncpg.InvalidSQLStatementNameError("no"), SettingsError, "Set ROTA_POOLER=transaction"),
        (asyncpg.DuplicatePreparedStatementError("no"), SettingsError, "Set ROTA_POOLER=transaction"),
        (asyncpg.ReadOnlySQLTransactionError("no"), DatabaseAway, "is read-only now (a failover?)."),
        (asyncpg.AdminShutdownError("terminating"), DatabaseAway, "does not answer: terminating."),
        (asyncpg.CannotConnectNowError("starting up"), DatabaseAway, "does not answer: starting up."),
        (asyncpg.TooManyConnectionsError("full"), DatabaseAway, "has no free connection: full."),
        (asyncpg.QueryCanceledError("timeout"), DatabaseAway, "did not finish a statement in time: timeout."),
        (asyncpg.LockNotAvailableError("locked"), DatabaseAway, "did not finish a statement in time: locked."),
        (asyncpg.DeadlockDetectedError("deadlock"), DatabaseAway, "does not answer: deadlock."),
        (asyncpg.SerializationError("serial"), DatabaseAway, "does not answer: serial."),
        (asyncpg.ConnectionDoesNotExistError("gone"), DatabaseAway, "does not answer: gone."),
        (asyncpg.InterfaceError("closed"), DatabaseAway, "does not answer: closed."),
        (ConnectionRefusedError("refused"), DatabaseAway, "does not answer: refused."),
        (asyncpg.ProtocolViolationError("garbage"), DatabaseAway, "does not answer: garbage."),
        (TimeoutError(), DatabaseAway, "does not answer: TimeoutError."),
        (asyncpg.InternalServerError("restarting"), DatabaseAway, "does not answer: restarting."),
        (asyncpg.InternalServerError("Max client connections reached"), DatabaseAway, "has no free connection: Max"),
        (asyncpg.UndefinedColumnError("no x"), DatabaseError, "refuses a statement (SQLSTATE 42703): no x"),
    ],
)
def test_a_driver_error_is_translated(error: Exception, expected: type[Exception], message: str) -> None:
    found = to_rota_error(error, TARGET)
    assert isinstance(found, expected) and type(found).__name__ == expected.__name__
    assert message in str(found)
    assert "hunter2" not in str(found) and "app" not in str(found)


@pytest.mark.parametrize(
    "error",
    [
        asyncpg.UniqueViolationError("twin"),
        asyncpg.InvalidParameterValueError("rota: no"),
        asyncpg.DataError("bad"),
        asyncpg.InvalidParameterValueError("rota: invalid kind 'parameter'"),
        KeyError("ours"),
        ValueError("ours"),
        DatabaseAway("already translated"),
        SettingsError("already translated"),
        SchemaError("already translated"),
    ],
)
def test_other_errors_stay_as_they_are(error: Exception) -> None:
    assert to_rota_error(error, TARGET) is error


# --- invalid DSNs are rejected before connecting ---

UNUSABLE = [
    "host=db password=hun ter2",
    "mysql://app:hunter2@db/shop",
    "postgresql://app:hun/ter2@db/shop",
    "postgresql://db/shop?password=hun&ter2",
    "postgresql://app:hunter2@[::1/shop",
    "postgresql://app:hunter2@db/shop?sslmode=x",
    "hunter2",
]


@pytest.mark.parametrize("dsn", UNUSABLE)
async def test_a_malformed_dsn_is_a_settings_error_that_hides_the_password(dsn: str) -> None:
    for opening in (connect(Target(dsn)), Database(Target(dsn)).start()):
        with pytest.raises(SettingsError, match=r"Invalid database address in ROTA_DSN: ") as caught:
            await opening
        shown: BaseException | None = caught.value
        while shown is not None:
            assert "hun" not in str(shown) and "ter2" not in str(shown)
            shown = None if shown.__suppress_context__ else shown.__context__


async def test_a_database_that_was_not_started_can_be_stopped() -> None:
    database = Database(TARGET)
    await database.stop()
    await database.stop()
