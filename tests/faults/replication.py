"""A PostgreSQL primary and its streaming standby, on two hosts of a `Network`.

The test itself connects through their Unix sockets, which no network fault affects.
"""

import asyncio
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg

from rota.io.postgres.database import Target
from rota.io.postgres.embedded.binaries import ENVIRONMENT, launch_command, server_user
from rota.io.postgres.migrate import up
from tests.faults.network import SUBNET, Network
from tests.faults.processes import WAIT_S, until
from tests.postgres_servers import DEFAULT_SERVER, server_binaries

PRIMARY, STANDBY = "primary", "standby"
"""The names of the two hosts."""
PORT = 5432


@dataclass(frozen=True, slots=True)
class Postgres:
    """One server. Its folder has its data, log and socket."""

    folder: Path
    process: subprocess.Popen

    @property
    def dsn(self):
        return f"host={self.folder} port={PORT} user=owner dbname=postgres"

    def sql(self, text, *values):
        """Runs a statement, and returns the first column of its rows."""
        with psycopg.connect(self.dsn, autocommit=True) as conn:
            cursor = conn.execute(text, values or None)
            return [row[0] for row in cursor] if cursor.description else []

    def is_up(self):
        assert self.process.poll() is None, (self.folder / "log").read_text()
        try:
            return self.sql("SELECT true")
        except psycopg.OperationalError:
            return False

    def promote(self):
        assert self.sql("SELECT pg_promote(wait_seconds => %s)", int(WAIT_S)) == [True]

    def crash(self):
        """Stops the server without a checkpoint, and without waiting for its standby."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait(WAIT_S)


@dataclass(frozen=True, slots=True)
class Cluster:
    """The two servers, by their roles at the start.

    Attributes:
        dsn: Names both hosts, the primary first, and has no other parameter for a failover.
    """

    primary: Postgres
    standby: Postgres
    dsn: str


@contextmanager
def cluster(network: Network, place: Path) -> Iterator[Cluster]:
    """Starts the servers, with synchronous replication and Rota's schema. Their files are in a folder in `place`."""
    binaries = server_binaries(DEFAULT_SERVER)
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=place)))
        user = server_user(root)

        def give_to_user():
            if user.uid is not None:
                for path in (root, *root.rglob("*")):
                    shutil.chown(path, user.uid, user.gid)

        def start(host, **settings):
            folder = root / host
            settings |= {
                "listen_addresses": network.address(host),
                "port": PORT,
                "unix_socket_directories": folder,
                "fsync": "off",
                "shared_buffers": "32MB",
                "max_connections": 200,
                "wal_keep_size": "128MB",
            }
            options = [f"--{name}={value}" for name, value in settings.items()]
            argv = network.argv(host, launch_command(user, binaries / "postgres", "-D", folder / "data", *options))
            with (folder / "log").open("wb") as log:
                server = Postgres(folder, subprocess.Popen(argv, stdout=log, stderr=log, cwd=folder))
            stack.callback(server.crash)
            until(server.is_up, what=f"the {host} starts")
            return server

        (root / PRIMARY).mkdir()
        give_to_user()
        data = root / PRIMARY / "data"
        initdb = launch_command(user, binaries / "initdb", data, "-U", "owner", "-E", "UTF8", "-A", "trust", "-N")
        subprocess.run(initdb, check=True, capture_output=True, env=ENVIRONMENT, cwd=root)
        with (data / "pg_hba.conf").open("a") as rules:
            rules.write(f"host all all {SUBNET} trust\nhost replication all {SUBNET} trust\n")
        # The files of a stopped server are a base backup.
        shutil.copytree(root / PRIMARY, root / STANDBY)
        (root / STANDBY / "data/standby.signal").touch()
        give_to_user()

        primary = start(PRIMARY, synchronous_standby_names="*")
        standby = start(STANDBY, primary_conninfo=f"host={network.address(PRIMARY)} port={PORT} user=owner")
        until(lambda: "streaming" in primary.sql("SELECT state FROM pg_stat_replication"), what="the standby connects")
        asyncio.run(up(Target(primary.dsn)))
        hosts = ",".join(f"{network.address(host)}:{PORT}" for host in (PRIMARY, STANDBY))
        yield Cluster(primary, standby, f"postgresql://owner@{hosts}/postgres")
