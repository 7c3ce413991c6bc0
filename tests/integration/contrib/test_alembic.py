"""The manual's Alembic recipe, in projects that `alembic init` has created."""

import asyncio
import io

import pytest
import sqlalchemy
from alembic import command
from alembic.config import Config
from psycopg.conninfo import conninfo_to_dict

from rota.errors import SchemaError
from rota.io.postgres import migrate
from tests.integration.io.test_upgrade_paths import SCHEMA, expected, site  # noqa: F401
from tests.pages import ROOT, blocks_of

# ruff: noqa: F811 - the imported fixtures

REVISION, INCLUDE_NAME = (block.text for block in blocks_of(ROOT / "docs/operations/upgrades.md", heading="## Alembic"))
LAST = migrate.migrations(SCHEMA)[-1].number


class Project:
    """An Alembic project with a revision for release 0.1.0 and one for this release, each followed by its own table."""

    def __init__(self, folder, site, driver="psycopg", template="generic"):
        self.folder = folder / "alembic"
        command.init(Config(str(folder / "alembic.ini"), stdout=io.StringIO()), str(self.folder), template)
        self.url = sqlalchemy.URL.create(f"postgresql+{driver}", **url_parts(site.dsn))
        # Without the file, env.py leaves the logging of this process alone.
        self.config = Config(output_buffer=io.StringIO(), stdout=io.StringIO())
        self.config.set_main_option("script_location", str(self.folder))
        self.config.set_main_option("sqlalchemy.url", self.url.render_as_string().replace("%", "%%"))
        self.add("old", None, 14)
        self.add("new", "old", LAST)

    def add(self, name, previous, number, then=None):
        then = then or f"CREATE TABLE after_{name} ()"
        call = f"op.execute({then!r}.replace(':', r'\\:'))"
        text = REVISION.replace("to=NUMBER)", f"to={number!r})\n    {call}")
        header = f"from alembic import op\nrevision, down_revision = {name!r}, {previous!r}\n"
        (self.folder / "versions" / f"{name}.py").write_text(header + text)

    def edit_environment(self, old, new):
        text = (self.folder / "env.py").read_text()
        assert old in text
        (self.folder / "env.py").write_text(text.replace(old, new))


def url_parts(dsn):
    parts = conninfo_to_dict(dsn)
    query = {name: str(parts[name]) for name in ("host", "port") if name in parts}
    return {"username": parts["user"], "database": parts["dbname"], "query": query}


@pytest.fixture(autouse=True)
def _schema(monkeypatch):
    monkeypatch.setenv("ROTA_SCHEMA", SCHEMA)


DRIVERS = [("psycopg", "generic"), ("psycopg2", "generic"), ("asyncpg", "async"), ("psycopg", "async")]


@pytest.mark.soak
@pytest.mark.parametrize(("driver", "template"), DRIVERS)
def test_an_empty_database_gets_the_whole_schema(tmp_path, site, expected, driver, template):
    command.upgrade(Project(tmp_path, site, driver, template).config, "head")
    assert site.dump() == expected


@pytest.mark.ci
@pytest.mark.parametrize(("driver", "template"), DRIVERS)
def test_a_schema_with_jobs_is_upgraded_online(tmp_path, site, expected, caplog, *, driver, template):
    caplog.set_level("INFO", "alembic.rota")
    site.install("0.1.0")
    command.upgrade(Project(tmp_path, site, driver, template).config, "head")
    assert "building concurrently" in caplog.text
    assert site.dump() == expected
    assert site.sql("SELECT version_num, (SELECT count(*) FROM after_new) FROM alembic_version") == "new|0"


async def test_a_program_can_upgrade_inside_its_event_loop(tmp_path, site, expected):
    site.install("0.1.0")
    command.upgrade(Project(tmp_path, site).config, "head")
    assert site.dump() == expected


@pytest.mark.ci
def test_an_upgrade_stays_in_a_transaction_that_is_not_alembics(tmp_path, site, expected):
    site.install("0.1.0")
    project = Project(tmp_path, site)
    project.edit_environment("connectable.connect()", "connectable.begin()")
    command.upgrade(project.config, "head")
    assert site.dump() == expected


@pytest.mark.soak
def test_revisions_leave_a_newer_schema_alone(tmp_path, site, expected):
    asyncio.run(migrate.up(site.target))
    command.upgrade(Project(tmp_path, site).config, "head")
    assert site.dump() == expected


@pytest.mark.ci
def test_the_offline_script_upgrades(tmp_path, site, expected):
    site.install("0.1.0")
    project = Project(tmp_path, site, "psycopg2")
    command.upgrade(project.config, "head", sql=True)
    site.sql(project.config.output_buffer.getvalue())
    assert site.dump() == expected


@pytest.mark.parametrize(
    ("name", "previous", "number"), [("new", "old", LAST + 1), ("old", None, 0), ("old", None, "head")]
)
def test_an_unknown_migration_is_refused_and_nothing_is_kept(tmp_path, site, name, previous, number):
    project = Project(tmp_path, site)
    project.add(name, previous, number)
    with pytest.raises(SchemaError, match=f"has no migration {number!r}: use a number from 1 to {LAST}"):
        command.upgrade(project.config, "head")
    assert site.sql(f"SELECT count(*) FROM pg_namespace WHERE nspname = '{SCHEMA}'") == "0"


@pytest.mark.ci
def test_autogenerate_leaves_the_schema_alone(tmp_path, site):
    project = Project(tmp_path, site)
    command.upgrade(project.config, "head")
    site.sql("DROP TABLE after_old, after_new")
    setup = f"import sqlalchemy\ntarget_metadata = sqlalchemy.MetaData()\n{INCLUDE_NAME.replace('rota', SCHEMA)}"
    project.edit_environment("target_metadata = None", setup)
    project.edit_environment(
        "connection=connection,", "connection=connection, include_schemas=True, include_name=include_name,"
    )
    command.check(project.config)
