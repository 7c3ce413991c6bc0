"""In a new database, Rota's tables follow the migrations with `run_before`, and precede those that enqueue."""

import pytest

from tests.integration.contrib.test_django_own_commands import PROJECT, ROTA

HEADER = "from django.db import migrations\nimport rota\nclass Migration(migrations.Migration):\n"
CREATES_SCHEMA = "operations = [migrations.RunPython(lambda _, editor: editor.execute('CREATE SCHEMA rota'))]"
GRANTS = """
    dependencies = [("{app}", "0001")]
    run_before = [("rota", "{first}")]
    operations = [migrations.RunSQL("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC")]
"""
ENQUEUES = """
    dependencies = {dependencies}
    operations = [migrations.RunPython(lambda *_: rota.App().sync.enqueue("reindex"))]
"""


def write_migration(site, app, name, body):
    (site.folder / app / "migrations").mkdir(parents=True, exist_ok=True)
    for package in (app, f"{app}/migrations"):
        (site.folder / package / "__init__.py").touch()
    (site.folder / app / "migrations" / f"{name}.py").write_text(HEADER + body)


def write_setup(site, app, first="0001_jobs"):
    write_migration(site, app, "0001", f"    {CREATES_SCHEMA}")
    write_migration(site, app, "0002", GRANTS.format(app=app, first=first))


def migrate(site, *apps, fake=False):
    site.sql("DROP SCHEMA rota CASCADE")
    site.write(PROJECT % ([ROTA, *sorted(set(apps))],), header="")
    site.run(f"call_command('migrate', fake={fake}); call_command('migrate')")


def is_public(site, table):
    return site.sql("SELECT has_table_privilege('public', %s, 'SELECT')", table) == [(True,)]


def test_a_migration_with_run_before_prepares_the_schema_and_its_privileges(site):
    write_setup(site, "setup")
    migrate(site, "setup", "django.contrib.contenttypes", "django.contrib.auth")
    assert is_public(site, "rota.open_jobs")
    assert not is_public(site, "auth_user"), "Django's own migrations still run first"


@pytest.mark.parametrize(
    ("data", "dependencies"),
    [
        ("catalog", []),
        pytest.param("orders", [], marks=pytest.mark.ci),
        pytest.param("database", [("database", "0002")], marks=pytest.mark.ci),
    ],
    ids=["in an earlier app", "in a later app", "in the same app"],
)
def test_a_data_migration_enqueues_beside_one_with_run_before(site, data, dependencies):
    write_setup(site, "database", first="__first__")
    write_migration(site, data, "0003", ENQUEUES.format(dependencies=dependencies))
    migrate(site, "database", data)
    assert is_public(site, "rota.open_jobs")
    assert site.sql("SELECT kind FROM rota.jobs") == [("reindex",)]


@pytest.mark.ci
@pytest.mark.parametrize("has_setup", [False, True])
def test_a_faked_data_migration_leaves_the_tables(site, has_setup):
    write_migration(site, "catalog", "0001", ENQUEUES.format(dependencies=[]))
    if has_setup:
        write_setup(site, "database")
    migrate(site, "catalog", *["database"] * has_setup, fake=True)
    assert site.sql("SELECT kind FROM rota.jobs") == []
