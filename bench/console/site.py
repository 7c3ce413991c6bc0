"""Runs `rota console` in its own process, and requests its pages as logged-in users."""

import asyncio
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import httpx

from bench.report import NotMeasured
from rota.console.accounts.io.sessions import Sessions
from rota.console.accounts.io.store import Accounts
from rota.io.postgres.database import Database, Target

START_S_MAX: Final = 60.0
REQUEST_S_MAX: Final = 60.0


class Site:
    """A running console."""

    def __init__(self, client: httpx.AsyncClient, database: Database) -> None:
        self._client = client
        self._database = database
        self._cookies: dict[str | None, str] = {}

    async def log_in(self, tenant: str | None) -> None:
        """Creates an admin of a tenant, or of the deployment, and a session for `get`."""
        accounts, name = Accounts(self._database), f"admin-{tenant or 'all'}"
        account = await accounts.find(name) or await accounts.add(name, role="admin", tenant=tenant, payloads=True)
        self._cookies[tenant] = f"rota_session={await Sessions(self._database).open(account)}"

    async def get(self, path: str, *, tenant: str | None = None, live: bool = False) -> float:
        """Requests a page and returns the milliseconds that it took. `live` marks it as an update of an open page."""
        headers = {"Cookie": self._cookies[tenant], **({"Rota-Live": "1"} if live else {})}
        began = time.perf_counter()
        response = await self._client.get(path, headers=headers)
        if response.status_code != 200:
            raise NotMeasured(f"{path} returned the status {response.status_code}")
        return 1000 * (time.perf_counter() - began)


@asynccontextmanager
async def running_site(dsn: str) -> AsyncIterator[Site]:
    """Serves the console on a free loopback port."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "rota.cli.main",
        "console",
        "--host",
        "127.0.0.1",
        "--port",
        "0",
        "--dsn",
        dsn,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
    )
    database = Database(Target(dsn), size=1)
    try:
        assert process.stdout is not None
        line = (await asyncio.wait_for(process.stdout.readline(), START_S_MAX)).decode()
        if not line.startswith("console at "):
            raise NotMeasured(f"rota console did not start: {line!r}")
        async with httpx.AsyncClient(base_url=line.split()[-1], timeout=REQUEST_S_MAX, trust_env=False) as client:
            yield Site(client, database)
    finally:
        await database.stop()
        if process.returncode is None:
            process.terminate()
        await process.communicate()
