"""Restores the databases of earlier releases from their dumps. Rota itself creates only the current schema."""

import functools
import re

import psycopg

from rota.io.postgres import schema_source
from tests.pages import ROOT

DUMPS = {path.parent.name: path for path in ROOT.glob("tests/compat/*/database.sql")}
VERSIONS = sorted(DUMPS, key=lambda version: [int(part) for part in version.split(".")])

_SECTION = re.compile(r"(?m)^(?=--\n-- (?:Data for )?Name: )")
_DATA = re.compile(r"--\n-- (?:Data for Name: (?!migrations;)|Name: \w+; Type: SEQUENCE SET)")
# The dumps have no privileges. Each release gave PUBLIC those of today's that concern its own objects.
_PUBLIC_GRANTS = """DO $$ DECLARE command text; BEGIN
    FOR command IN
        SELECT concat('GRANT SELECT ON ', oid::regclass, ' TO PUBLIC') FROM pg_class
        WHERE relnamespace = 'rota'::regnamespace AND relname = ANY ('{{{relations}}}')
        UNION ALL
        SELECT concat('GRANT EXECUTE ON ROUTINE ', oid::regprocedure, ' TO PUBLIC') FROM pg_proc
        WHERE pronamespace = 'rota'::regnamespace AND proname = ANY ('{{{functions}}}')
    LOOP
        EXECUTE command;
    END LOOP;
END $$;"""


@functools.cache
def last_migration(version):
    return max(map(int, re.findall(r"INSERT INTO rota\.migrations\b[^;]*?\((\d+), ", DUMPS[version].read_text())))


def released_sql(version, *, schema="rota", with_data=False):
    """Returns the SQL that creates the schema of a release, and optionally the data that it stored."""
    sections = _SECTION.split(DUMPS[version].read_text())
    dump = "".join(section for section in sections if with_data or not _DATA.match(section))
    grants = _PUBLIC_GRANTS.format(relations=_granted("GRANT SELECT"), functions=_granted("GRANT EXECUTE"))
    if schema == "rota":
        return f"{dump}\n{grants}\nRESET ALL;\n"
    # A rename does not reach literals, or the bodies of functions, which have the name in quotes.
    dump = dump.replace('"rota".', f'"{schema}".').replace("'rota'", f"'{schema}'")
    return f'{dump}\n{grants}\nALTER SCHEMA rota RENAME TO "{schema}"; RESET ALL;\n'


def install_release(dsn, version, **options):
    with psycopg.connect(dsn) as conn:
        conn.execute(released_sql(version, **options))


def _granted(kind):
    return ",".join(re.findall(r'"schema"\.(\w+)', "".join(each.text for each in schema_source.definitions(kind))))
