"""The SQL of a migration: what its file declares, and the statements that surround it."""

# ruff: noqa: S608 - the names in these statements come from Rota's own files, and the schema's name is validated

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from rota.formats.hints import PLAIN
from rota.io.postgres import schema_source
from rota.io.postgres.database import fill_in
from rota.io.postgres.schema_source import REFUSED
from rota.version import PREVIOUS_PROGRAM, PREVIOUS_RELEASE, __version__

LOCK: Final = 0x526F7461
"""The advisory lock of migrations ("Rota" in ASCII), together with a hash of the schema's name."""

HAS_OBJECTS: Final = "to_regclass(quote_ident(:'schema') || '.open_jobs_queued_key') IS NOT NULL"
"""An SQL condition: the first migration's objects are in the schema."""

_CREATE_INDEX: Final = re.compile(
    r'^CREATE (?P<unique>UNIQUE )?INDEX (?:IF NOT EXISTS )?(?P<name>\w+)\s+(?P<rest>ON "\w+"\.(?P<table>\w+)[^;]*);',
    re.MULTILINE,
)
_CREATE_TABLE: Final = re.compile(r'CREATE (?:UNLOGGED )?TABLE (?:IF NOT EXISTS )?"\w+"\.(\w+)')
_CHANGED_TABLE: Final = re.compile(r'\b(?:ALTER TABLE|LOCK TABLE|ON) "\w+"\.(\w+)')

_MAJOR_AND_MINOR: Final = "string_to_array(substring({} FROM '^[0-9]+[.][0-9]+'), '.')::integer[]"

# The 60 seconds are LIVE_S of rota.queue.fleet.servers.
_REFUSE_OLD_WORKERS: Final = """DO $workers$
DECLARE
    names text;
BEGIN
    IF to_regclass(':"schema".servers') IS NULL OR EXISTS (SELECT FROM :"schema".migrations WHERE number = {last}) THEN
        RETURN;
    END IF;
    SELECT string_agg(concat(s.holder, ' (Rota ', s.version, ')'), ', ' ORDER BY s.holder) INTO names
    FROM :"schema".servers AS s
    WHERE s.seen_at >= now() - interval '60 seconds' AND {release} < {oldest};
    IF names IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = '{code}', MESSAGE = concat(
            'These workers are too old for the schema of Rota {version}, which needs {previous} or later: ', names,
            '. Stop them and migrate again, or upgrade one release at a time. ',
            'A worker that was killed counts for another minute.');
    END IF;
END
$workers$;"""

# Unlike SET ROLE, this keeps the default privileges of the user who migrates.
_HAND_OVER: Final = """DO $owner$
DECLARE
    namespace oid := quote_ident(:'schema')::regnamespace;
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = ':"schema".migrations'::regclass);
    creator regrole := quote_ident(current_user);
    names name[] := '{{{names}}}';
    object text;
BEGIN
    IF creator <> owner AND pg_has_role(owner, 'USAGE') THEN
        FOR object IN
            SELECT CASE relkind WHEN 'c' THEN 'TYPE ' ELSE 'TABLE ' END || oid::regclass FROM pg_class
            WHERE relnamespace = namespace AND relowner = creator AND relname = ANY (names) AND relkind <> 'i'
            UNION ALL
            SELECT 'ROUTINE ' || oid::regprocedure FROM pg_proc
            WHERE pronamespace = namespace AND proowner = creator AND proname = ANY (names)
        LOOP
            EXECUTE concat('ALTER ', object, ' OWNER TO ', owner);
        END LOOP;
    END IF;
EXCEPTION WHEN insufficient_privilege THEN
    RAISE WARNING USING MESSAGE = concat('The new objects of Rota belong to ', creator, ': ', SQLERRM);
END
$owner$;"""

# Any user may run a migration that has nothing to do, even on a standby.
_INHERIT_GRANTS: Final = """DO $grants$ BEGIN
    IF current_setting('transaction_read_only') = 'off' AND (
        SELECT pg_has_role(proowner, 'USAGE') FROM pg_proc WHERE oid = to_regproc(':"schema".inherit_grants')) THEN
        PERFORM :"schema".inherit_grants({number});
    END IF;
END $grants$;"""


@dataclass(frozen=True, slots=True)
class Index:
    """An index that a migration adds to an existing table.

    Attributes:
        statement: The statement in the migration's text.
        concurrently: The statement that builds the same index without blocking writes.
    """

    name: str
    table: str
    statement: str
    concurrently: str


@dataclass(frozen=True, slots=True)
class Migration:
    """One migration file.

    Attributes:
        text: Its SQL, with the schema's name filled in.
    """

    number: int
    name: str
    text: str = field(repr=False)

    @property
    def label(self) -> str:
        """The file's name without its extension."""
        return f"{self.number:04}_{self.name}"

    @property
    def created_tables(self) -> list[str]:
        """The names of the tables that it creates."""
        return _CREATE_TABLE.findall(self.text)

    @property
    def changed_tables(self) -> list[str]:
        """The names of the existing tables that it may lock."""
        return sorted(set(_CHANGED_TABLE.findall(self.text)) - set(self.created_tables))

    @property
    def indexes(self) -> list[Index]:
        """The indexes that an upgrade builds before it runs the rest of the file."""
        return [
            Index(
                match["name"],
                match["table"],
                match[0],
                f"CREATE {match['unique'] or ''}INDEX CONCURRENTLY {match['name']} {match['rest']}",
            )
            for match in _CREATE_INDEX.finditer(self.text)
            if match["table"] not in self.created_tables
        ]

    def for_upgrade(self, built: Iterable[Index]) -> str:
        """Returns the text without the statements of the indexes that exist already."""
        text = self.text
        for index in built:
            text = text.replace(index.statement, "")
        return text


def begin(schema: str) -> str:
    """Returns the statement that creates the schema, its table of migrations and that table's columns, if missing."""
    # IF NOT EXISTS would not do: PostgreSQL checks the CREATE privilege before it checks whether the object exists.
    advice = structure_only(schema).replace("'", "''")
    return fill_in(
        f"""DO $begin$
DECLARE
    owner regrole := (SELECT nspowner FROM pg_namespace WHERE nspname = :'schema');
BEGIN
    IF to_regnamespace(quote_ident(:'schema')) IS NULL THEN
        CREATE SCHEMA :"schema";
    END IF;
    IF to_regclass(quote_ident(:'schema') || '.migrations') IS NULL THEN
        CREATE TABLE :"schema".migrations (
            number integer PRIMARY KEY, name text NOT NULL,
            applied_at timestamptz NOT NULL DEFAULT now(), applied_by text NOT NULL);
        -- The other objects get the owner of this table.
        BEGIN
            IF pg_has_role(owner, 'USAGE') AND owner <> 'pg_database_owner'::regrole THEN
                EXECUTE concat('ALTER TABLE :"schema".migrations OWNER TO ', owner);
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;  -- This user has the owner's privileges, but may not act as the owner.
        END;
    ELSIF NOT EXISTS (SELECT FROM :"schema".migrations) AND {HAS_OBJECTS} THEN
        RAISE EXCEPTION USING ERRCODE = '{REFUSED}',
            MESSAGE = 'The schema {schema} {advice}';
    END IF;
    IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = ':"schema".migrations'::regclass
                   AND attname = 'checked_roles') THEN
        ALTER TABLE :"schema".migrations
            ADD IF NOT EXISTS oldest_program integer,  -- the migration that a program needs to run after this one
            ADD IF NOT EXISTS checksums text[],  -- of the views and triggers, if the routines were installed with it
            ADD IF NOT EXISTS grants_pending boolean,  -- inherit_grants has not applied its rules yet; null: it has
            ADD checked_roles oid[];  -- the roles to which its grant rules are never applied again
    END IF;
END
$begin$;""",
        schema=schema,
    )


def structure_only(schema: str, command: str = PLAIN) -> str:
    """The end of a sentence about a schema that has Rota's objects and no record of its migrations."""
    return (
        f"has Rota's tables, but its table {schema}.migrations is empty, as after a structure-only restore "
        "(pg_dump --schema-only). Copy the rows from the database that was dumped: "
        f"pg_dump --data-only --table={schema}.migrations SOURCE | psql TARGET. "
        f"Or, if the schema holds nothing that you need, run DROP SCHEMA {schema} CASCADE and then: "
        f"{command} migrate up"
    )


def record(schema: str, step: Migration, steps: Sequence[Migration]) -> str:
    """Returns the statement that records one of the migrations as applied.

    A schema that lacked a migration of the previous release also lacks its routines. No earlier program may start on
    it, or continue its upgrade, until `routines` has installed the current ones.
    """
    oldest_program = PREVIOUS_PROGRAM if step.number > PREVIOUS_PROGRAM else steps[-1].number
    return fill_in(_insert([step], oldest_program), schema=schema)


def _insert(steps: Sequence[Migration], oldest_program: int) -> str:
    rows = ",\n".join(f"({step.number}, '{step.name}', '{__version__}', {oldest_program}, true)" for step in steps)
    columns = "number, name, applied_by, oldest_program, grants_pending"
    return f'INSERT INTO :"schema".migrations ({columns}) VALUES\n{rows};'


def create(schema: str, steps: Sequence[Migration]) -> str:
    """Returns one statement that creates the current structure and records all migrations, if the schema is new."""
    return fill_in(
        f"""DO $create$ BEGIN IF NOT EXISTS (SELECT FROM :"schema".migrations) THEN
{schema_source.structure()}
{_insert(steps, PREVIOUS_PROGRAM)}
END IF; END $create$;""",
        schema=schema,
    )


def routines(schema: str, steps: Sequence[Migration]) -> str:
    """Returns one statement that installs the routines, if the last of all migrations has just been recorded."""
    return fill_in(schema_source.routines(steps[-1].number, PREVIOUS_PROGRAM), schema=schema)


def refuse_old_workers(schema: str, steps: Sequence[Migration]) -> str:
    """Returns one statement that fails if a migration is pending, and a live worker is too old for the result."""
    text = _REFUSE_OLD_WORKERS.format(
        last=steps[-1].number,
        release=_MAJOR_AND_MINOR.format("s.version"),
        oldest=_MAJOR_AND_MINOR.format(f"'{PREVIOUS_RELEASE}'"),
        previous=PREVIOUS_RELEASE,
        version=__version__,
        code=REFUSED,
    )
    return fill_in(text, schema=schema)


def hand_over(schema: str, steps: Iterable[Migration]) -> str:
    """Returns one statement that gives this user's objects of Rota to the schema's owner, after these migrations.

    That includes those of earlier upgrades, because a function that runs as its owner must move with its tables.
    """
    current = schema_source.definitions("TABLE", "VIEW", "SEQUENCE", "TYPE", *schema_source.FUNCTIONS)
    names = {each.name for each in current} | {name for step in steps for name in step.created_tables}
    return fill_in(_HAND_OVER.format(names=",".join(sorted(names))), schema=schema)


def inherit_grants(schema: str, number: int) -> str:
    """Returns one statement that extends the existing grants to what the migrations up to this number have added.

    The later ones wait, because a project's history may go on with the grants that it wrote for this migration.
    """
    return fill_in(_INHERIT_GRANTS.format(number=number), schema=schema)


def unless_applied(schema: str, step: Migration, steps: Sequence[Migration]) -> str:
    """Returns one statement that applies and records a migration, unless the schema has it already."""
    applied = fill_in(f'SELECT FROM :"schema".migrations WHERE number = {step.number}', schema=schema)
    return (
        f"DO $migration$ BEGIN IF NOT EXISTS ({applied}) THEN EXECUTE ${step.name}_sql$\n"
        f"{step.text.rstrip()}\n{record(schema, step, steps)}\n"
        f"${step.name}_sql$; END IF; END $migration$;"
    )
