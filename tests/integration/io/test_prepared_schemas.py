"""Migrating a schema that an administrator has created, and one that was restored without its data."""

import subprocess
from collections.abc import Iterator
from uuid import uuid4

import pytest

from rota.errors import DatabaseError, SchemaError
from rota.io.postgres.database import Target
from rota.io.postgres.migrate import require_current, script, status, up
from tests.integration.contrib.test_django import run
from tests.postgres_servers import Server, run_psql

pytestmark = pytest.mark.ci


@pytest.fixture
def team(server: Server) -> Iterator[tuple[str, str]]:
    """A database, and a role that may not create schemas in it."""
    role = f"team_{uuid4().hex}"
    server.psql(f"CREATE ROLE {role}")
    try:
        with server.database() as dsn:
            yield dsn, role
    finally:
        server.psql(f"DROP ROLE {role}")


def as_role(dsn: str, role: str) -> str:
    return f"{dsn}{'&' if '?' in dsn else '?'}options=-c%20role%3D{role}"


@pytest.mark.matrix
@pytest.mark.parametrize(
    "prepare", ["CREATE SCHEMA rota AUTHORIZATION {0}", "CREATE SCHEMA rota; GRANT USAGE, CREATE ON SCHEMA rota TO {0}"]
)
@pytest.mark.parametrize("way", ["up", "script"])
async def test_a_prepared_schema_is_migrated_without_the_right_to_create_schemas(team, server, way, prepare) -> None:
    dsn, role = team
    run_psql(server.binaries, dsn, prepare.format(role))
    target = Target(as_role(dsn, role))
    if way == "up":
        await up(target)
    else:
        run_psql(server.binaries, target.dsn, script=script("rota"))
    await require_current(target)
    assert run_psql(server.binaries, target.dsn, "SELECT created FROM rota.enqueue('mail', dedupe_key => 'k')") == "t"


async def test_a_missing_schema_names_what_an_administrator_can_do(team) -> None:
    with pytest.raises(DatabaseError, match="CREATE SCHEMA rota AUTHORIZATION"):
        await up(Target(as_role(*team)))


@pytest.mark.soak
@pytest.mark.parametrize("migrated", [False, True], ids=["empty schema", "script applied by the administrator"])
async def test_django_migrates_without_the_right_to_create_schemas(team, server, migrated) -> None:
    if server.major < 15:
        pytest.skip("Django 6.1 needs PostgreSQL 15")
    dsn, role = team
    prepare = f"CREATE SCHEMA rota AUTHORIZATION {role}"
    if migrated:
        prepare = f"{script('rota')} GRANT USAGE ON SCHEMA rota TO {role}; GRANT SELECT ON rota.migrations TO {role}"
    run_psql(server.binaries, dsn, script=f"{prepare};\nGRANT CREATE ON SCHEMA public TO {role}")
    run(dsn, "manage.py", "migrate", "-v", "0", PGOPTIONS=f"-c role={role}")
    assert run_psql(server.binaries, dsn, "SELECT tableowner FROM pg_tables WHERE tablename = 'auth_user'") == role
    await require_current(Target(dsn))


async def test_a_structure_only_restore_is_diagnosed_and_the_advice_works(any_migrated_dsn: str, server) -> None:
    def restore(dsn: str, *options: str) -> None:
        dump = subprocess.run(
            [server.binaries / "pg_dump", *options, any_migrated_dsn], check=True, capture_output=True
        )
        subprocess.run([server.binaries / "psql", "-X", dsn], input=dump.stdout, check=True, capture_output=True)

    with server.database() as copy:
        restore(copy, "--schema-only")
        for operation in (status, up, require_current):
            with pytest.raises(SchemaError, match=r"structure-only restore.* --data-only --table=rota\.migrations"):
                await operation(Target(copy))
        by_script = subprocess.run(
            [server.binaries / "psql", "-X", copy], input=script("rota"), text=True, check=False, capture_output=True
        )
        assert "structure-only restore" in by_script.stderr

        restore(copy, "--data-only", "--table=rota.migrations")
        await require_current(Target(copy))
