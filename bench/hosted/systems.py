"""Starts the Celery program on each broker."""

import contextlib
import sys
from pathlib import Path
from typing import Any, Final

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from bench import environments
from bench.hosted import servers
from bench.hosted.deployment import COMMANDS, ON_ROTA, Deployment
from bench.queue.peers import cache

SYSTEMS: Final = ("redis", *COMMANDS, "pgmq")
CONCURRENCY: Final = 4
PGMQ_OPTIONS: Final = {"init_extension": False, "poll_interval_ms": 5}
"""At its default interval of 100 ms, a chain would measure only the polling."""


async def start(
    stack: contextlib.AsyncExitStack, system: str, *, folder: Path, source: Path, has_results: bool
) -> Deployment:
    """Starts a system with servers of its own, which run until the stack closes."""
    dsn = "" if system == "redis" else stack.enter_context(servers.postgres(folder))
    python = sys.executable
    settings: dict[str, Any]
    if system in COMMANDS:
        settings = {**ON_ROTA, "result_backend": "rota.contrib.celery:Backend"}
    else:
        settings = dict.fromkeys(("broker_url", "result_backend"), stack.enter_context(servers.redis(folder)))
    if system == "pgmq":
        python = _install_pgmq(dsn)
        # Its parser of URLs does not support Unix sockets.
        options = {**PGMQ_OPTIONS, "conn_string": make_conninfo("", **conninfo_to_dict(dsn))}
        settings |= {"broker_url": "pgmq://", "broker_transport_options": options}
    if not has_results:
        del settings["result_backend"]
    deployment = await stack.enter_async_context(Deployment(folder, settings, dsn=dsn, source=source, python=python))
    if system in COMMANDS:
        await deployment.run("rota migrate up")
    await deployment.start(system if system in COMMANDS else "celery_worker", workers=1, concurrency=CONCURRENCY)
    return deployment


def _install_pgmq(dsn: str) -> str:
    """Installs the package and its schema, and returns the interpreter of its environment."""
    venv = cache() / "hosted"
    environments.install(venv, Path(__file__).with_name("peers.txt"), "PGMQ")
    (schema,) = venv.glob("lib/*/site-packages/pgmq/sql/pgmq.sql")
    with psycopg.connect(dsn) as connection:
        connection.execute(schema.read_bytes())
    return str(venv / "bin" / "python")
