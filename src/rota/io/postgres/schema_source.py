"""Reads the current schema from its subject files in `rota/schema/`, and builds the SQL that installs it.

The *structure* (tables, indexes, types and sequences) is created only in a new schema, and migrations change it in an
existing one. The *routines* (functions, views and triggers) are installed from the files in both cases.
"""

import functools
import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.io.postgres.fragments import expand

FOLDER: Final = Path(__file__).parents[2] / "schema"

FUNCTIONS: Final = ("FUNCTION", "PROCEDURE")
TRACKED: Final = ("VIEW", "TRIGGER")
"""The routines that an upgrade replaces only if they have changed, because that locks a table."""
RETIRED: Final = ("DROP TRIGGER", "DROP VIEW", "DROP FUNCTION", "DROP PROCEDURE")
STRUCTURE: Final = ("TABLE", "INDEX", "TYPE", "SEQUENCE", "ALTER")

REFUSED: Final = "55000"
"""The SQLSTATE with which Rota's statements refuse to migrate."""

_COMMENT: Final = r"--[^\n]*"
_STATEMENT: Final = re.compile(
    rf"(?:\s+|{_COMMENT})*+((?:[^-'$;]+|{_COMMENT}|'[^']*'|(\$\w*\$)(?:[^$]++|\$)*?\2|[-$])*+;?)"
)
_CREATED: Final = "|".join((*STRUCTURE, *FUNCTIONS, *TRACKED))
_CREATE: Final = re.compile(rf'CREATE (?:UNIQUE |UNLOGGED |CONSTRAINT )?({_CREATED}) (?::"schema"\.)?(\w+)')
_OTHER: Final = re.compile(
    rf'(ALTER|GRANT SELECT|GRANT INSERT|GRANT EXECUTE|{"|".join(RETIRED)}) (?:IF EXISTS (?::"schema"\.)?(\w+))?'
)
_NAME: Final = re.compile(r':"schema"\.(\w+)')

_INSTALLED: Final = """coalesce(
    (SELECT checksums FROM :"schema".migrations WHERE checksums IS NOT NULL ORDER BY number DESC LIMIT 1), '{}')"""

# Only the release whose last migration is the schema's newest installs its routines, and only once.
# Bodies are not checked, so the functions need no order. A test checks them. Views come first, for their row types.
_ROUTINES: Final = """DO $routines$
DECLARE
    usual_check text := current_setting('check_function_bodies');
    usual_messages text := current_setting('client_min_messages');
    namespace oid := quote_ident(:'schema')::regnamespace;
    earlier pg_proc[] := ARRAY(SELECT p FROM pg_proc AS p WHERE pronamespace = namespace);
    is_upgrade boolean := to_regproc(':"schema".uuid_v7_tail') IS NOT NULL;
    installed text[] := {installed};
    dependents text;
BEGIN
IF (SELECT max(number) FROM :"schema".migrations) <> {number} THEN
    RETURN;
ELSIF (SELECT checksums IS NOT NULL FROM :"schema".migrations WHERE number = {number}) THEN
    RETURN;
END IF;
SET LOCAL check_function_bodies = off;
SET LOCAL client_min_messages = warning;
{views}
{view_grants}
{functions}
{triggers}
IF is_upgrade THEN
    BEGIN
{retired}
    EXCEPTION WHEN dependent_objects_still_exist THEN
        GET STACKED DIAGNOSTICS dependents = PG_EXCEPTION_DETAIL;
        RAISE EXCEPTION USING ERRCODE = '{refused}', MESSAGE = concat(
            'The upgrade removes a routine of Rota that your own objects use: ', dependents, '. ',
            'Drop them and migrate again. Afterwards, create them with the current routines.');
    END;
END IF;
{privileges}
PERFORM set_config('check_function_bodies', usual_check, true), set_config('client_min_messages', usual_messages, true);
UPDATE :"schema".migrations SET checksums = '{{{checksums}}}' WHERE number = {number};
UPDATE :"schema".migrations SET oldest_program = {oldest_program} WHERE oldest_program > {oldest_program};
END
$routines$;"""

# A part of _ROUTINES. It leaves the grants on the existing functions alone, so that it undoes no REVOKE.
_PRIVILEGES: Final = """DECLARE
    added pg_proc;
    retired pg_proc;
    given record;
BEGIN
    -- A function that has stopped running as its owner counts as new.
    FOR added IN
        SELECT * FROM pg_proc AS p WHERE p.pronamespace = namespace
          AND NOT EXISTS (SELECT FROM unnest(earlier) AS e WHERE e.oid = p.oid AND (p.prosecdef OR NOT e.prosecdef))
    LOOP
        SELECT * INTO retired FROM unnest(earlier) AS e
        WHERE e.proname = added.proname AND NOT EXISTS (SELECT FROM pg_proc AS p WHERE p.oid = e.oid);
        IF FOUND THEN
            -- Only its signature has changed, so it keeps its grants and its owner.
            FOR given IN SELECT * FROM {grants_on_added} LOOP
                EXECUTE concat('REVOKE ALL ON ROUTINE ', added.oid::regprocedure, ' FROM ', given.role);
            END LOOP;
            FOR given IN SELECT * FROM {grants_on_retired} LOOP
                EXECUTE concat('GRANT EXECUTE ON ROUTINE ', added.oid::regprocedure, ' TO ', given.role, given.option);
            END LOOP;
            BEGIN
                EXECUTE concat('ALTER ROUTINE ', added.oid::regprocedure, ' OWNER TO ', retired.proowner::regrole);
            EXCEPTION WHEN insufficient_privilege THEN
                NULL;  -- This user has the owner's privileges, but may not act as the owner. hand_over reports that.
            END;
        ELSE
            -- Where functions are private by default, a role with a grant on the internal uuid_v7_tail has been given
            -- all that run as their caller.
            FOR given IN
                SELECT a.grantee::regrole::text AS role FROM pg_proc AS first CROSS JOIN aclexplode(first.proacl) AS a
                WHERE first.pronamespace = namespace AND first.proname = 'uuid_v7_tail'
                  AND a.grantee NOT IN (0, first.proowner) AND NOT added.prosecdef
                UNION ALL
                SELECT 'PUBLIC' WHERE added.proname = ANY ('{{{public}}}')
            LOOP
                EXECUTE concat('GRANT EXECUTE ON ROUTINE ', added.oid::regprocedure, ' TO ', given.role);
            END LOOP;
        END IF;
    END LOOP;
    -- No role may attach a trigger that runs as the owner to a table of its own.
    FOR given IN
        SELECT oid::regprocedure AS function FROM pg_proc
        WHERE pronamespace = namespace AND proname = ANY ('{{{trigger_functions}}}')
          AND prosecdef AND prorettype = 'trigger'::regtype
    LOOP
        EXECUTE concat('REVOKE ALL ON FUNCTION ', given.function, ' FROM PUBLIC');
    END LOOP;
END;"""
_GRANTS_ON: Final = """(
                SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role,
                       CASE WHEN a.is_grantable THEN ' WITH GRANT OPTION' END AS option
                FROM aclexplode(coalesce({0}.proacl, acldefault('f', {0}.proowner))) AS a
                WHERE a.grantee <> {0}.proowner) AS grants"""

_CHANGED_TRIGGERS: Final = """
    SELECT relation FROM (VALUES {current}) AS current (relation, checksum) WHERE checksum <> ALL ({installed})
    UNION
    SELECT c.relname::text FROM pg_trigger AS t JOIN pg_class AS c ON c.oid = t.tgrelid
    WHERE c.relnamespace = quote_ident(:'schema')::regnamespace AND t.tgname = ANY ('{{{retired}}}')"""


@dataclass(frozen=True, slots=True)
class Definition:
    """One statement of a subject file.

    Attributes:
        kind: The type of the object that it creates, or else its first words, such as `DROP TRIGGER`.
        name: The name of the object that it creates or drops, or empty.
        source: Its SQL as written, without the comment above it.
    """

    kind: str
    name: str
    source: str

    @property
    def text(self) -> str:
        """Its SQL with the fragments expanded."""
        return expand(self.source)

    @property
    def checksum(self) -> str:
        """Changes with the statement, except for its white space."""
        return _checksum(self.text)

    @property
    def table(self) -> str:
        """The table of a trigger."""
        return str(re.findall(r'\bON\s+:"schema"\.(\w+)', self.text)[0])

    @property
    def replacement(self) -> str:
        """The SQL that installs a routine, whether or not it exists."""
        if self.text.startswith("CREATE CONSTRAINT TRIGGER"):  # PostgreSQL cannot replace these
            drop = f'DROP TRIGGER IF EXISTS {self.name} ON :"schema".{self.table};'
            return f"IF is_upgrade THEN {drop} END IF;\n{self.text}"
        return re.sub(r"^CREATE", "CREATE OR REPLACE", self.text)


def parse(text: str) -> Iterator[Definition]:
    """Splits a subject file into its statements."""
    for statement, _ in _STATEMENT.findall(text):
        if statement:
            start = _CREATE.match(statement) or _OTHER.match(statement)
            assert start, f"a subject file cannot contain {statement[:60]}"
            kind, name = start.groups("")
            yield Definition(kind, name, statement)


@functools.cache
def _read() -> list[Definition]:
    names = sorted(entry.name for entry in FOLDER.iterdir() if re.fullmatch(r"\w+\.sql", entry.name))
    return [each for name in names for each in parse(FOLDER.joinpath(name).read_text(encoding="utf-8"))]


def definitions(*kinds: str) -> list[Definition]:
    """Returns the statements of these kinds, by the name of their file and then in its order."""
    return [each for each in _read() if each.kind in kinds]


def structure() -> str:
    """Returns the statements that create the structure, with the grants that belong to it."""
    return "\n".join(each.text for each in definitions(*STRUCTURE) + definitions("GRANT SELECT"))


def routines(number: int, oldest_program: int) -> str:
    """Returns one statement that installs the routines, after this program's last migration has been recorded."""
    privileges = _PRIVILEGES.format(
        grants_on_added=_GRANTS_ON.format("added"),
        grants_on_retired=_GRANTS_ON.format("retired"),
        public=",".join(name for each in definitions("GRANT EXECUTE") for name in _NAME.findall(each.text)),
        trigger_functions=",".join(each.name for each in definitions("FUNCTION") if "RETURNS trigger" in each.text),
    )
    return _ROUTINES.format(
        number=number,
        oldest_program=oldest_program,
        refused=REFUSED,
        installed=_INSTALLED,
        views=_if_changed("VIEW"),
        view_grants="\n".join(each.text for each in definitions("GRANT INSERT")),
        functions="\n".join(each.replacement for each in definitions(*FUNCTIONS)),
        triggers=_if_changed("TRIGGER"),
        retired="\n".join(each.text for each in definitions(*RETIRED)),
        privileges=privileges,
        checksums=",".join(each.checksum for each in definitions(*TRACKED)),
    )


def tables_of_changed_triggers() -> str:
    """Returns a query for the tables on which `routines` will replace or drop a trigger."""
    return _CHANGED_TRIGGERS.format(
        current=", ".join(f"('{each.table}', '{each.checksum}')" for each in definitions("TRIGGER")),
        installed=_INSTALLED,
        retired=",".join(each.name for each in definitions("DROP TRIGGER")),
    )


def _if_changed(*kinds: str) -> str:
    return "\n".join(
        f"IF '{each.checksum}' <> ALL (installed) THEN\n{each.replacement}\nEND IF;" for each in definitions(*kinds)
    )


def _checksum(text: str) -> str:
    return hashlib.sha256(" ".join(text.split()).encode()).hexdigest()[:10]
