"""Fixtures for the console's tests. A module overrides `app` to give it handlers or settings."""

import argon2
import pytest

import rota
from rota.console.accounts.io import passwords
from tests.integration.console.sites import serving


@pytest.fixture(autouse=True)
def cheap_hashes(monkeypatch):
    """Makes Argon2 cheap in this process. The commands and servers that tests start use the real parameters."""
    monkeypatch.setattr(passwords, "_ARGON2", argon2.PasswordHasher(time_cost=1, memory_cost=8, parallelism=1))


@pytest.fixture
def app(migrated_dsn):
    return rota.App(dsn=migrated_dsn)


@pytest.fixture
async def site(app):
    async with serving(app) as running:
        yield running
