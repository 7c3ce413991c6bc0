"""The SQL that creates a database role for each use of Rota. Roles belong to the server, hence the prefix."""

import os
import re
import subprocess
import sys

from bench.upgrade.deployment import RELEASES
from rota.io.postgres.grants import Use, script
from tests.compat.deployment import source_of
from tests.pages import ROOT

PRINT_GRANTS = """
from rota.io.postgres.grants import Use, script
for use in Use:
    print(f"CREATE ROLE {prefix}_{use} LOGIN;", script(f"{prefix}_{use}", [use], schema="rota"))
"""


def current_grants(prefix):
    return "".join(
        f"CREATE ROLE {prefix}_{use} LOGIN; {script(f'{prefix}_{use}', [use], schema='rota')}" for use in Use
    )


def released_grants(version, prefix):
    """Returns the grants that a release prints, or else those in its manual."""
    source = source_of(version)  # skips the test without git's history
    if (source / "rota/io/postgres/grants.py").exists():
        program = [sys.executable, "-c", f"prefix = {prefix!r}{PRINT_GRANTS}"]
        return subprocess.check_output(program, env=os.environ | {"PYTHONPATH": str(source)}, text=True)
    page = "docs/OPERATING.md" if version == "0.1.0" else "docs/operations/database.md"
    text = subprocess.check_output(["git", "show", f"{RELEASES[version]}:{page}"], cwd=ROOT, text=True)
    return re.search(r"CREATE ROLE rota_worker[^`]*", text)[0].replace(" rota_", f" {prefix}_")


def drop_roles(prefix):
    return f"""DO $$ DECLARE role name; BEGIN
        FOR role IN SELECT rolname FROM pg_roles WHERE starts_with(rolname, '{prefix}_') LOOP
            EXECUTE format('DROP OWNED BY %1$I; DROP ROLE %1$I', role);
        END LOOP; END $$;"""
