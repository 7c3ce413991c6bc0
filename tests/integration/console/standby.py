"""A primary with Rota's schema, and its asynchronous streaming standby from `pg_basebackup`."""

import asyncio
import shutil
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

from rota.io.postgres.database import Target
from rota.io.postgres.embedded.binaries import ENVIRONMENT, launch_command, server_user
from rota.io.postgres.migrate import up
from tests.faults.processes import until
from tests.faults.replication import PORT, Postgres
from tests.postgres_servers import DEFAULT_SERVER, server_binaries

TEMPLATE = "migrated"


def url_of(server: Postgres, database: str) -> str:
    return f"postgresql://owner@/{database}?host={server.folder}&port={PORT}"


@contextmanager
def primary_and_standby(place: Path):
    """Yields both servers, which listen only on Unix sockets. The database `TEMPLATE` is migrated."""
    binaries = server_binaries(DEFAULT_SERVER)
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=place)))
        user = server_user(root)

        def start(name, program, *arguments):
            folder = root / name
            folder.mkdir()
            if user.uid is not None:
                for path in (root, folder):
                    shutil.chown(path, user.uid, user.gid)
            create = launch_command(user, binaries / program, "-D", folder / "data", "-U", "owner", "-N", *arguments)
            subprocess.run(create, check=True, capture_output=True, env=ENVIRONMENT, cwd=folder)
            settings = {
                "listen_addresses": "",
                "port": PORT,
                "unix_socket_directories": folder,
                "fsync": "off",
                "shared_buffers": "32MB",
                "wal_keep_size": "128MB",
                "max_standby_streaming_delay": 0,
            }
            options = [f"--{name}={value}" for name, value in settings.items()]
            argv = launch_command(user, binaries / "postgres", "-D", folder / "data", *options)
            with (folder / "log").open("wb") as log:
                server = Postgres(folder, subprocess.Popen(argv, stdout=log, stderr=log, cwd=folder))
            stack.callback(server.crash)
            until(server.is_up, what=f"the {name} starts")
            return server

        primary = start("primary", "initdb", "-E", "UTF8", "-A", "trust")
        primary.sql(f"CREATE DATABASE {TEMPLATE}")
        asyncio.run(up(Target(url_of(primary, TEMPLATE))))
        yield primary, start("standby", "pg_basebackup", "-h", primary.folder, "-p", str(PORT), "-R", "-c", "fast")
