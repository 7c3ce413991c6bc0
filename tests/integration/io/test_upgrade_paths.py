"""Every way to install or upgrade ends in the same schema, also for an ordinary role with a single connection."""

import re
import subprocess
import sys
from uuid import uuid4

import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from rota.errors import DatabaseError
from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from rota.io.postgres.upgrade import Options
from tests.integration.contrib import django_project
from tests.integration.programs import WAIT_S
from tests.old_schemas import VERSIONS, last_migration, released_sql
from tests.postgres_servers import run_psql

pytestmark = pytest.mark.ci

SCHEMA = "order"  # a reserved word, so that a missing pair of quotes shows
ENQUEUE = f"""SELECT "{SCHEMA}".enqueue('work');"""
ENQUEUE_WITH_OPTIONS = f"""
    SELECT "{SCHEMA}".enqueue('mail', '{{"to": "ada"}}', priority => 3, tenant => 'acme', max_tries => 2,
                              dedupe_key => gen_random_uuid()::text, dedupe_scope => 'open')"""
# Counts those jobs that are equal in all columns, except for their IDs and times.
ALIKE = f"""
    SELECT count(*) FROM "{SCHEMA}".open_jobs AS j WHERE kind = 'mail'
    GROUP BY to_jsonb(j) - '{{id, dedupe_key, created_at, run_after, key_xact}}'::text[]"""
COMPLETE = f"""
    INSERT INTO "{SCHEMA}".ended_jobs (id, kind, payload, state, run_after, created_at, finished_at, lease_epoch,
                                       priority, tries, place)
    VALUES (gen_random_uuid(), 'work', '1', 'failed', now(), now(), now(), 1, 0, 1, 'worker');"""

# The project's later migrations use the same connection, which must be as it was.
DJANGO = """
import django
from django.core.management import call_command
from django.db import connection, transaction

django.setup()

def migrate():
    with connection.cursor() as cursor:
        cursor.execute("SET statement_timeout = '1h'")
    call_command("migrate", "rota", verbosity=0)
    with connection.cursor() as cursor:
        cursor.execute("SHOW statement_timeout")
        assert cursor.fetchone() == ("1h",)
"""
NOT_NULL = """
    SELECT string_agg(relname || '.' || attname, E'\\n' ORDER BY relname, attname)
    FROM pg_attribute JOIN pg_class AS c ON c.oid = attrelid
    WHERE relnamespace = quote_ident('{schema}')::regnamespace AND relkind = 'r' AND attnum > 0 AND attnotnull"""


class Site:
    """An empty database whose owner is no superuser."""

    def __init__(self, server, admin, role, schema=SCHEMA):
        self.server, self.admin, self.role = server, admin, role
        self.dsn = make_conninfo(admin, user=role)
        self.target = Target(self.dsn, schema=schema)

    def sql(self, script):
        """Runs SQL as the owner, without using one of its connections."""
        return run_psql(self.server.binaries, self.admin, script=f"SET ROLE {self.role}; {script}")

    def install(self, version):
        """Creates the schema of a release, with some jobs."""
        self.sql(f"BEGIN; {released_sql(version, schema=SCHEMA)} {ENQUEUE} {COMPLETE} COMMIT")

    def allow_one_connection(self):
        self.server.psql(f"ALTER ROLE {self.role} CONNECTION LIMIT 1")

    def django(self, code="migrate()"):
        pytest.importorskip("django")
        done = subprocess.run(
            [sys.executable, "-c", DJANGO + code],
            cwd=django_project.SITE,
            env=django_project.environment(self.dsn) | {"SHOP_SCHEMA": SCHEMA},
            capture_output=True,
            text=True,
            timeout=WAIT_S,
            check=False,
        )
        assert done.returncode == 0, done.stderr

    def dump(self, *options):
        options = ["--schema-only", f'--schema="{self.target.schema}"', *options]
        argv = [self.server.binaries / "pg_dump", *options, self.admin]
        lines = subprocess.run(argv, check=True, capture_output=True, text=True).stdout.splitlines()
        assert self.sql("SELECT count(*) FROM pg_index WHERE NOT indisvalid") == "0"  # pg_dump leaves these out
        not_null = self.sql(NOT_NULL.format(schema=self.target.schema)).splitlines()
        restored = [as_restored(line) for line in lines if not line.startswith("\\")]
        return [line.replace(self.role, "owner") for line in restored] + not_null


def as_restored(line):
    """Removes what changes when a schema is dumped and restored, as those of the releases were."""
    # PostgreSQL 18 also dumps whether NOT NULL was copied or inherited, which a dump of an older server does not say.
    line = re.sub(r"( CONSTRAINT \w+_not_null)?(?<! IS) NOT NULL", "", line)
    if line.startswith("CREATE TRIGGER"):
        return re.sub(r"[()]", "", line)
    return re.sub(r"^( +(?:NULL|'\w*')::[\w ]+) AS \w+", r"\1", line)


def new_site(server):
    role = f"owner_{uuid4().hex}"
    server.psql(f"CREATE ROLE {role} LOGIN")
    try:
        with server.database() as dsn:
            server.psql(f"ALTER DATABASE {conninfo_to_dict(dsn)['dbname']} OWNER TO {role}")
            yield Site(server, dsn, role)
    finally:
        server.psql(f"DROP ROLE {role}")


@pytest.fixture
def site(default_server):
    yield from new_site(default_server)


@pytest.fixture(scope="module")
def expected(default_server):
    """The schema that the output of `rota migrate --sql` creates."""
    for site in new_site(default_server):
        site.sql(migrate.script(SCHEMA))
        dump = site.dump()
    assert any(line.startswith("REVOKE") for line in dump)
    return dump


@pytest.mark.parametrize(
    ("installed", "user"),
    [
        (None, "superuser"),
        ("0.1.0", "superuser"),
        ("0.2.0", "owner"),
        ("0.3.0", "one connection"),
        (VERSIONS[-1], "superuser"),
        *(pytest.param(version, "one connection", marks=pytest.mark.soak) for version in (None, "0.1.0")),
    ],
)
async def test_a_new_and_an_upgraded_schema_have_the_same_objects_owners_and_grants(site, expected, installed, user):
    if installed:
        site.install(installed)
    else:
        site.sql(f'CREATE SCHEMA "{SCHEMA}"')
    if user == "one connection":
        site.allow_one_connection()
    await migrate.up(Target(site.admin, schema=SCHEMA) if user == "superuser" else site.target)
    assert site.dump() == expected


async def test_the_owner_also_gets_what_the_superuser_created_under_an_earlier_release(site, expected):
    site.install("0.4.0")
    site.sql(
        f"""RESET ROLE;
        ALTER TABLE "{SCHEMA}".paused_jobs OWNER TO CURRENT_USER;
        ALTER FUNCTION "{SCHEMA}".add_jobs OWNER TO CURRENT_USER"""
    )
    await migrate.up(Target(site.admin, schema=SCHEMA))
    assert site.dump() == expected


@pytest.mark.parametrize(
    "version", [VERSIONS[0], *(pytest.param(version, marks=pytest.mark.soak) for version in VERSIONS[1:])]
)
async def test_an_upgrade_can_be_interrupted_after_each_migration_while_old_producers_enqueue(site, expected, version):
    def interrupt(_steps):
        raise DatabaseError("interrupted")

    site.install(version)
    pending = migrate.migrations(SCHEMA)[last_migration(version) :]
    with psycopg.connect(site.dsn, autocommit=True) as producer:
        producer.execute(ENQUEUE_WITH_OPTIONS)
        for _ in pending:
            with pytest.raises(DatabaseError, match="interrupted"):
                await migrate.up(Target(site.admin, schema=SCHEMA), Options(applied=interrupt))
            producer.execute(ENQUEUE_WITH_OPTIONS)
        assert producer.execute(ALIKE).fetchall() == [(1 + len(pending),)]
    assert site.dump() == expected


@pytest.mark.matrix
@pytest.mark.parametrize("installed", ["0.1.0", "0.2.0"])
def test_the_script_upgrades_to_the_same_schema_and_can_be_repeated(site, expected, installed):
    site.install(installed)
    site.sql("RESET ROLE;" + migrate.script(SCHEMA) * 2)
    assert site.dump() == expected


@pytest.mark.matrix
@pytest.mark.parametrize("one_connection", [True, False])
def test_django_upgrades_to_the_same_schema(site, expected, one_connection):
    site.install("0.1.0")
    if one_connection:
        site.allow_one_connection()
    site.django()
    assert site.dump() == expected


@pytest.mark.matrix
@pytest.mark.parametrize("installed", ["0.3.0", None])
def test_django_makes_the_schema_current_even_for_a_named_migration(site, expected, installed):
    if installed:
        site.install(installed)
    site.django('call_command("migrate", "rota", "0072", verbosity=0)')
    assert site.dump() == expected
    site.django('migrate(); call_command("migrate", "rota", check_unapplied=True)')
    assert site.dump() == expected


@pytest.mark.soak
def test_django_installs_the_same_schema_without_waiting_for_other_transactions(site, expected):
    site.allow_one_connection()
    with psycopg.connect(site.admin) as other:
        other.execute("SELECT 1")
        site.django()
    assert site.dump() == expected


@pytest.mark.soak
@pytest.mark.parametrize(
    "code",
    [
        f"with transaction.atomic():\n    connection.cursor().execute({ENQUEUE!r})\n    migrate()",
        f"transaction.set_autocommit(False); connection.cursor().execute({ENQUEUE!r}); migrate(); transaction.commit()",
        # The test database of a project that uses pytest-playwright is migrated like this.
        "import asyncio, os\nos.environ['DJANGO_ALLOW_ASYNC_UNSAFE'] = '1'\n"
        "async def main(): migrate()\nasyncio.run(main())",
    ],
    ids=["an atomic block", "no autocommit", "an event loop"],
)
def test_django_upgrades_inside(site, expected, code):
    site.install("0.1.0")
    site.django(code)
    assert site.dump() == expected


async def test_a_build_on_one_connection_gives_up_in_time(site):
    site.install("0.1.0")
    site.allow_one_connection()
    with psycopg.connect(site.admin) as other:
        other.execute(ENQUEUE)
        with pytest.raises(DatabaseError, match=r"gave up on index \w+ after waiting 0.2 s for another transaction"):
            await migrate.up(site.target, Options(timeout_s=0.2))
