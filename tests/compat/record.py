"""Records the stored data and guide examples of this checkout: `python -m tests.compat.record FOLDER`.

`./dev release` runs it with the folder of the version. It replaces an earlier recording of that version.
Once the version is released, its stored data is never edited.
"""

import asyncio
import getpass
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import rota
from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from tests.compat import guide_examples, scenarios
from tests.compat.deployment import NEXT, Deployment
from tests.postgres_servers import ALL_SERVERS, PostgresServers

STORED = ("desktop/device.json", "exec-state/*", "objects/**/*")


def record(target):
    with tempfile.TemporaryDirectory() as place:
        servers = PostgresServers(Path(place, "servers"), prepare=_migrate)
        try:
            server = servers.get(ALL_SERVERS[-1])
            with server.database() as dsn, Deployment(Path(place, "shop"), dsn) as site:
                secrets = scenarios.play(site, target.name)
                dump = _dump(server.binaries, dsn).replace(place, "/srv")
                dump = dump.replace(str(Path(rota.__file__).parents[1]), "/srv/lib")
            examples = guide_examples.describe(server)
        finally:
            servers.stop()
        stored = target / "stored"
        shutil.rmtree(stored, ignore_errors=True)
        for file in (file for pattern in STORED for file in site.folder.glob(pattern) if file.is_file()):
            copy = stored / file.relative_to(site.folder)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    for name, secret in secrets.items():
        (stored / name).write_text(secret)
    for file in filter(Path.is_file, NEXT.glob("*")):
        file.replace(target / file.name)
    (target / "examples.txt").write_text(examples, encoding="utf-8")
    (target / "database.sql").write_text(dump)


def _migrate(dsn):
    asyncio.run(migrate.up(Target(dsn)))


def _dump(binaries, dsn):
    """Dumps the database as plain statements, without the names of this machine and its user."""
    command = [binaries / "pg_dump", "--no-owner", "--no-privileges", "--column-inserts", "--dbname", dsn]
    dump = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    dump = re.sub(rf"\b{re.escape(socket.gethostname())}\b", "host", dump.replace(f"{getpass.getuser()}@", "operator@"))
    return re.sub(r"(?m)^\\(un)?restrict .*\n", "", dump)


if __name__ == "__main__":
    record(Path(sys.argv[1]))
