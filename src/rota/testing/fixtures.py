"""pytest fixtures. Enable them with `pytest_plugins = ["rota.testing.fixtures"]` in your top-level conftest.py.

Define a fixture `rota_app` that returns your app. `rota_queue` then replaces its database with an in-memory queue for
the duration of a test.
"""

from collections.abc import Iterator

import pytest

from rota.app import App
from rota.testing.clock import FakeClock, PresentClock
from rota.testing.memory import Memory, in_memory


@pytest.fixture
def rota_app() -> App:
    """The application under test. Override this fixture to return your `rota.App`."""
    pytest.fail("Define a fixture `rota_app` that returns your rota.App: Rota's other fixtures need it.", pytrace=False)


@pytest.fixture
def rota_clock() -> FakeClock:
    """The clock of the in-memory queue. Override this fixture to start at another time."""
    return PresentClock()


@pytest.fixture
def rota_dsn() -> str | None:
    """The test database that `ctx.connection()` connects to. Override this fixture if your tasks use it."""
    return None


@pytest.fixture
def rota_queue(rota_app: App, rota_clock: FakeClock, rota_dsn: str | None) -> Iterator[Memory]:
    """An empty in-memory queue that replaces the database of `rota_app`."""
    with in_memory(rota_app, clock=rota_clock, dsn=rota_dsn) as queue:
        yield queue
