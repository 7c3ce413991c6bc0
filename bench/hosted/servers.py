"""Private servers that behave like rented ones: a round trip takes 1 ms, and a flush of the WAL 2 ms."""

import contextlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import psycopg

from bench.everyday import relay
from bench.everyday.redis_server import private_redis
from bench.report import NotMeasured
from bench.server import private_server
from rota.io.postgres.embedded.binaries import ENVIRONMENT


@contextlib.contextmanager
def postgres(folder: Path) -> Iterator[str]:
    """Runs a PostgreSQL server, and yields its connection string. The server's user must have access to the folder."""
    library = folder / "slow_flush.so"
    if not library.exists():
        source = Path(__file__).with_name("slow_flush.c")
        try:
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise NotMeasured(f"the slow disk needs Linux and a C compiler: {error}") from None
    # commit_delay would be too kind, because the commits that arrive during its sleep share the flush.
    with (
        mock.patch.dict(ENVIRONMENT, LD_PRELOAD=str(library)),
        private_server(None, shared_buffers="128MB", wal_sync_method="fdatasync") as server,
        relay.delayed(server.dsn(), server.folder) as dsn,
    ):
        yield dsn


@contextlib.contextmanager
def redis(parent: Path) -> Iterator[str]:
    """Runs a Redis server, and yields its URL."""
    folder = Path(tempfile.mkdtemp(dir=parent))
    with private_redis(folder) as server, relay.relayed(server.path, folder / "relay.sock") as path:
        yield f"redis+socket://{path}"


def latencies_ms(dsn: str) -> dict[str, float]:
    """Returns the median times of a read and of a commit, as a client sees them."""
    with psycopg.connect(dsn, autocommit=True) as connection:

        def time_ms(statement: bytes) -> float:
            began = time.monotonic()
            connection.execute(statement)
            return 1000 * (time.monotonic() - began)

        connection.execute("CREATE TABLE probe ()")
        statements = {"read": b"SELECT", "commit": b"INSERT INTO probe DEFAULT VALUES"}
        return {name: statistics.median(time_ms(text) for _ in range(50)) for name, text in statements.items()}
