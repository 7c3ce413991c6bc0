"""The stored data of each release opens with that release's grants, through every way to migrate."""

import asyncio
import functools

import psycopg
import pytest
from alembic import command
from psycopg.conninfo import conninfo_to_dict

from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from rota.version import __version__
from tests.integration.contrib import django_project
from tests.integration.contrib.test_alembic import Project
from tests.integration.io.test_recorded_history import PRIVILEGES, as_role
from tests.integration.io.test_upgrade_paths import Site
from tests.integration.project.roles import drop_roles, released_grants
from tests.old_schemas import VERSIONS, install_release, last_migration
from tests.postgres_servers import run_psql

RELEASES = [version for version in VERSIONS if version != __version__]
LAST = migrate.migrations("rota")[-1].number
JOBS = "SELECT id, kind, state, payload, result, run_after, tries, last_error FROM rota.jobs ORDER BY id"


def by_command(site, _version, _folder):
    asyncio.run(migrate.up(Target(site.admin)))


def by_script(site, _version, _folder):
    run_psql(site.server.binaries, site.admin, script=migrate.script("rota"))


def by_django(site, version, _folder):
    for arguments in (("--fake", "rota", f"{last_migration(version):04}"), ("rota",)):
        django_project.run(site.admin, "manage.py", "migrate", *arguments)


def by_alembic(site, version, folder):
    project = project_since(site, version, folder)
    command.stamp(project.config, "old")
    command.upgrade(project.config, "head")


def project_since(site, version, folder):
    """Returns a project that installed Rota with this release and its grants, and has a revision for each later one."""
    project = Project(folder, site)
    project.add("old", None, last_migration(version), released_grants(version, "past"))
    previous = "old"
    for number in map(last_migration, RELEASES[RELEASES.index(version) + 1 :]):
        project.add(f"to{number}", previous, number)
        previous = f"to{number}"
    project.add("new", previous, LAST)
    return project


WAYS = [by_command, by_script, by_django, by_alembic]
QUICK = [(RELEASES[0], by_command), (RELEASES[1], by_alembic), (RELEASES[-1], by_django)]


def site_at(server, dsn):
    # The user has the name of Rota's schema, which would otherwise get the tables of Django and Alembic.
    server.psql(f"ALTER DATABASE {conninfo_to_dict(dsn)['dbname']} SET search_path = public")
    return Site(server, dsn, "rota", schema="rota")


@pytest.fixture
def site(default_server, dsn):
    yield site_at(default_server, dsn)
    with psycopg.connect(dsn) as conn:
        conn.execute(drop_roles("past"))


@pytest.fixture(scope="module")
def replay_of(default_server, tmp_path_factory):
    """Returns the dump and the privileges of a new database with the history since a release. All ways share them."""

    @functools.cache
    def replay(version):
        with default_server.database() as dsn, psycopg.connect(dsn, autocommit=True) as conn:
            replayed = site_at(default_server, dsn)
            command.upgrade(project_since(replayed, version, tmp_path_factory.mktemp("replay")).config, "head")
            expected = replayed.dump("--no-privileges"), set(conn.execute(PRIVILEGES))
            conn.execute(drop_roles("past"))
        return expected

    return replay


@pytest.mark.parametrize(
    ("version", "way"),
    [
        pytest.param(version, way, marks=() if (version, way) in QUICK else pytest.mark.ci)
        for version in RELEASES
        for way in WAYS
    ],
)
def test_an_upgraded_database_equals_a_new_one_with_the_same_history(site, tmp_path, replay_of, version, way):
    expected = replay_of(version)
    install_release(site.admin, version, with_data=True)
    with psycopg.connect(site.admin, autocommit=True) as conn:
        conn.execute(released_grants(version, "past"))
        jobs = conn.execute(JOBS).fetchall()
        way(site, version, tmp_path)
        assert site.dump("--no-privileges") == expected[0]
        assert set(conn.execute(PRIVILEGES)) == expected[1]
    with psycopg.connect(as_role(site.admin, "reader")) as reader:
        assert reader.execute(JOBS).fetchall() == jobs
    with psycopg.connect(as_role(site.admin, "enqueuer")) as enqueuer:
        assert enqueuer.execute("SELECT created FROM rota.enqueue('mail')").fetchone() == (True,)


def test_the_failed_jobs_of_the_first_release_are_grouped_like_later_ones(dsn):
    errors = [
        None,
        "The lease ran out at 12:00",
        "exit status 3",
        "KeyError: 'a' in \"b\", 17 (shop.py:4)",
        "Oops (a.py:1)",
    ]
    fail = """
        INSERT INTO rota.ended_jobs (id, kind, tenant, payload, state, run_after, created_at, finished_at, lease_epoch,
                                     priority, tries, place, last_error)
        SELECT gen_random_uuid(), 'work', tenant, '1', 'failed', now(), now(), now(), 1, 0, 1, 'worker', error
        FROM unnest(%s::text[]) AS error, unnest('{acme,acme,NULL}'::text[]) AS tenant"""
    stored = "SELECT fingerprint, error_class, tenant, failed FROM rota.error_counts"
    classified = """
        SELECT c.fingerprint, c.error_class, coalesce(tenant, ''), count(*)
        FROM rota.ended_jobs, rota.classify_error(kind, last_error) AS c GROUP BY 1, 2, 3"""
    install_release(dsn, "0.1.0")
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute(fail, [errors])
        asyncio.run(migrate.up(Target(dsn)))
        assert set(conn.execute(stored)) == set(conn.execute(classified))
        assert conn.execute("SELECT count(*) FROM rota.job_errors WHERE failed").fetchone() == (3 * len(errors),)
