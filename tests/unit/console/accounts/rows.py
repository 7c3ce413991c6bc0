"""Builds accounts for tests."""

from datetime import UTC, datetime

from rota.console.access import Role
from rota.console.accounts.records import Account


def account(id=1, role=Role.ADMIN, tenant=None, *, payloads=False, password=True, sso=False):
    return Account(
        id, f"user{id}", role, tenant, payloads, password, sso, None, datetime(2026, 1, 1, tzinfo=UTC), None, None
    )
