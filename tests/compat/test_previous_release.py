"""The statements of the last release work on this schema."""

import json

import asyncpg
import pytest

from bench.upgrade.deployment import LAST_RELEASE

pytestmark = pytest.mark.ci

PRINT_STATEMENTS = """
    import json
    from rota.io.postgres.database import fill_in
    from rota.io.postgres.fragments import expand

    paths = pathlib.Path(rota.__file__).parent.glob("**/io/sql/**/*.sql")
    print(json.dumps({str(path): fill_in(expand(path.read_text()), schema="rota") for path in paths}))
"""


async def result_columns(dsn, statements):
    conn = await asyncpg.connect(dsn)
    try:
        return {
            path: [(column.name, column.type.name) for column in (await conn.prepare(text)).get_attributes()]
            for path, text in statements.items()
        }
    finally:
        await conn.close()


async def test_every_statement_can_be_prepared_and_keeps_its_columns(site, environ_of, dsn):
    old = environ_of(LAST_RELEASE)
    site.write("")
    statements = json.loads(site.run(PRINT_STATEMENTS, **old))
    assert statements and all(path.startswith(old["PYTHONPATH"]) for path in statements)
    assert site.rota("migrate", "up", ROTA_DSN=dsn, **old).status == 0
    before = await result_columns(dsn, statements)
    assert site.rota("migrate", "up", ROTA_DSN=dsn).status == 0
    assert await result_columns(dsn, statements) == before
    assert await result_columns(site.dsn, statements) == before, "a new installation differs from an upgraded one"
