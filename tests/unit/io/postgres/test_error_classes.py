"""Only known errors are a job's fault, and only an outage keeps a batch together."""

import asyncpg
import pytest

from rota.errors import DatabaseError
from rota.io.postgres.database import Target, to_rota_error
from rota.io.postgres.error_classes import is_at_limit, is_data_error, is_outage


@pytest.mark.parametrize(
    ("state", "severity", "file", "expected"),
    [
        ("22P05", "ERROR", "jsonfuncs.c", "data"),
        ("23514", "ERROR", "execMain.c", "data"),
        ("P0001", "ERROR", "pl_exec.c", "data"),
        ("54001", "ERROR", "postgres.c", "data"),
        ("54000", "ERROR", "nbtutils.c", "data"),
        ("54000", "ERROR", "varsup.c", "refusal"),  # transaction ID wraparound
        ("54000", "ERROR", "async.c", "refusal"),  # the NOTIFY queue is full
        ("2200H", "ERROR", "sequence.c", "refusal"),
        ("XX001", "ERROR", "heapam.c", "refusal"),
        ("42501", "ERROR", "aclchk.c", "refusal"),
        ("ZZ123", "ERROR", "extension.c", "refusal"),
        ("XX000", "ERROR", None, "outage"),  # Neon's proxy
        ("XX000", "FATAL", None, "outage"),  # Supavisor
        ("P0001", "FATAL", "pl_exec.c", "outage"),  # a login trigger
        ("57014", "ERROR", "postgres.c", "outage"),
        ("55P03", "ERROR", "postgres.c", "outage"),
    ],
)
def test_an_error_of_the_server_is_classified(state, severity, file, expected):
    raised = asyncpg.PostgresError.new({"C": state, "S": severity, "M": "text"} | ({"F": file} if file else {}))
    error = to_rota_error(raised, Target("postgresql://db/shop"))
    if error is not raised:
        error.__cause__ = raised
    assert ("data" if is_data_error(error) else "outage" if is_outage(error) else "refusal") == expected
    assert isinstance(error, DatabaseError) == (expected != "data")


def test_a_bug_is_neither_a_data_error_nor_an_outage():
    assert not is_data_error(KeyError("ours")) and not is_outage(KeyError("ours"))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("sorry, too many clients already", True),
        ("no more connections allowed (max_client_conn)", True),
        ("client connections exceeded (max_db_client_connections)", True),
        ("client connections exceeded (max_user_client_connections)", True),
        ("no such database: shop", False),
    ],
)
def test_each_limit_of_pgbouncer_is_a_reason_to_wait(text, expected):
    assert is_at_limit(asyncpg.ProtocolViolationError(text)) is expected
