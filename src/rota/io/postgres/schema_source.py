"""Reads the current schema from its subject files in `rota/schema/`, and builds the SQL that installs it.

The *structure* (tables, indexes, types and sequences) is created only in a new schema, and migrations change it in an
existing one. The *routines* (functions, views, triggers and fixed grants) are installed from the files in both cases.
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
TRACKED: Final = ("VIEW", "TRIGGER", "GRANT")
"""The routines that an upgrade applies only if they have changed, because they lock a table or could undo a REVOKE."""
STRUCTURE: Final = ("TABLE", "INDEX", "TYPE", "SEQUENCE", "ALTER")

_COMMENT: Final = r"--[^\n]*"
_STATEMENT: Final = re.compile(
    rf"(?:\s+|{_COMMENT})*+((?:[^-'$;]+|{_COMMENT}|'[^']*'|(\$\w*\$)(?:[^$]++|\$)*?\2|[-$])*+;?)"
)
_CREATE: Final = re.compile(r'CREATE (?:UNIQUE |UNLOGGED |CONSTRAINT )?(\w+) (?::"schema"\.)?(\w+)')

# Only the release whose last migration is the schema's newest installs its routines, and only once.
# Bodies are not checked, so the functions need no order. A test checks them. Views come first, for their row types.
_ROUTINES: Final = """DO $routines$
DECLARE
    usual_check text := current_setting('check_function_bodies');
    namespace oid := quote_ident(:'schema')::regnamespace;
    existing oid[] := ARRAY(SELECT oid FROM pg_proc WHERE pronamespace = namespace);
    installed text[];
    command text;
BEGIN
IF (SELECT max(number) FROM :"schema".migrations) <> {number} THEN
    RETURN;
ELSIF (SELECT checksums IS NOT NULL FROM :"schema".migrations WHERE number = {number}) THEN
    RETURN;
END IF;
installed := coalesce(({installed}), '{{}}');
{views}
SET LOCAL check_function_bodies = off;
{functions}
PERFORM set_config('check_function_bodies', usual_check, true);
-- No role may attach a trigger that runs as the owner to a table of its own. Where functions are private by default, a
-- role with a grant on the internal uuid_v7_tail has been given all that run as their caller, and gets the new ones.
FOR command IN
    WITH added AS (SELECT * FROM pg_proc WHERE pronamespace = namespace AND oid <> ALL (existing))
    SELECT concat('REVOKE ALL ON FUNCTION ', oid::regprocedure, ' FROM PUBLIC') FROM added
    WHERE prosecdef AND prorettype = 'trigger'::regtype
    UNION ALL
    SELECT concat('GRANT EXECUTE ON ROUTINE ', added.oid::regprocedure, ' TO ', a.grantee::regrole)
    FROM added, pg_proc AS first CROSS JOIN aclexplode(first.proacl) AS a
    WHERE first.pronamespace = namespace AND first.proname = 'uuid_v7_tail' AND a.grantee NOT IN (0, first.proowner)
      AND NOT added.prosecdef
LOOP
    EXECUTE command;
END LOOP;
{triggers_and_grants}
UPDATE :"schema".migrations SET checksums = '{{{checksums}}}' WHERE number = {number};
END
$routines$;"""

INSTALLED: Final = 'SELECT checksums FROM :"schema".migrations WHERE checksums IS NOT NULL ORDER BY number DESC LIMIT 1'
"""A query for the checksums of the tracked routines that a schema has."""


@dataclass(frozen=True, slots=True)
class Definition:
    """One statement of a subject file.

    Attributes:
        kind: The type of the object that it creates, or else its first word.
        name: The name of that object, or empty.
        text: Its SQL, with the fragments expanded and without the comment above it.
    """

    kind: str
    name: str
    text: str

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
            return f"IF installed <> '{{}}' THEN {drop} END IF;\n{self.text}"
        return re.sub(r"^CREATE", "CREATE OR REPLACE", self.text)


def parse(text: str) -> Iterator[Definition]:
    """Splits a subject file into its statements."""
    for statement, _ in _STATEMENT.findall(text):
        if statement:
            created = _CREATE.match(statement)
            kind, name = created.groups() if created else (statement.split()[0], "")
            assert kind in (*STRUCTURE, *FUNCTIONS, *TRACKED), f"a subject file cannot contain {statement[:60]}"
            yield Definition(kind, name, expand(statement))


@functools.cache
def _read() -> list[Definition]:
    names = sorted(entry.name for entry in FOLDER.iterdir() if re.fullmatch(r"\w+\.sql", entry.name))
    return [each for name in names for each in parse(FOLDER.joinpath(name).read_text(encoding="utf-8"))]


def definitions(*kinds: str) -> list[Definition]:
    """Returns the statements of these kinds, by the name of their file and then in its order."""
    return [each for each in _read() if each.kind in kinds]


def structure() -> str:
    """Returns the statements that create the structure."""
    return "\n".join(each.text for each in definitions(*STRUCTURE))


def routines(number: int) -> str:
    """Returns one statement that installs the routines, after this program's last migration has been recorded."""
    return _ROUTINES.format(
        number=number,
        installed=INSTALLED,
        functions="\n".join(each.replacement for each in definitions(*FUNCTIONS)),
        views=_if_changed("VIEW"),
        triggers_and_grants=_if_changed("TRIGGER", "GRANT"),
        checksums=",".join(each.checksum for each in definitions(*TRACKED)),
    )


def routines_checksum() -> str:
    """Returns the checksum of all routines, which the last migration must state."""
    return _checksum(" ".join(sorted(each.checksum for each in definitions(*FUNCTIONS, *TRACKED))))


def _if_changed(*kinds: str) -> str:
    return "\n".join(
        f"IF '{each.checksum}' <> ALL (installed) THEN\n{each.replacement}\nEND IF;" for each in definitions(*kinds)
    )


def _checksum(text: str) -> str:
    return hashlib.sha256(" ".join(text.split()).encode()).hexdigest()[:10]
