"""Fixtures for the queue's tests."""

from contextlib import ExitStack
from functools import partial

import pytest

import rota
from rota import testing


@pytest.fixture(params=["memory", "postgres"])
def store_dsn(request):
    """The DSN of a migrated database, or None for the in-memory queue."""
    return request.getfixturevalue("migrated_dsn") if request.param == "postgres" else None


@pytest.fixture
async def program(store_dsn):
    """An app, and a function to call once its tasks are declared, which returns the queue's `drain`."""
    if store_dsn:
        async with rota.App(dsn=store_dsn) as app:
            yield app, lambda: partial(testing.drain, app)
    else:
        app = rota.App()
        with ExitStack() as stack:
            yield app, lambda: stack.enter_context(testing.in_memory(app)).drain
