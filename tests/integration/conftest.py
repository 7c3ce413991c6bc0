"""Fixtures for real processes and servers other than PostgreSQL."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from rota.runners.gateway.core.rate_limit import RateLimiter
from tests.integration.object_servers import S3Server
from tests.integration.sites import Site


@pytest.fixture
def site(migrated_dsn: str, tmp_path: Path) -> Iterator[Site]:
    """A folder and a database in which to run a program."""
    with Site(tmp_path / "site", migrated_dsn) as site:
        yield site


@pytest.fixture(scope="session")
def s3_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    """An S3-compatible server with one bucket, started on first use."""
    server = S3Server(tmp_path_factory.mktemp("s3"))
    try:
        yield server
    finally:
        server.stop()


@pytest.fixture
def frozen_rate_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps a gateway's rate limits from refilling, so that a test reaches them however slow its requests are."""
    admit = RateLimiter.admit
    monkeypatch.setattr(RateLimiter, "admit", lambda limiter, now: admit(limiter, 0.0))
