"""Gives each test empty tables in the database of ROTA_DSN, and Rota's in-memory queue."""

from uuid import uuid4

import pytest
from fastapi.testclient import TestClient
from newsletter import mail
from newsletter.api import api
from newsletter.background import app
from newsletter.database import Base, sessions
from sqlalchemy.schema import CreateSchema, DropSchema

pytest_plugins = ["rota.testing.fixtures"]


@pytest.fixture
def rota_app():
    return app


@pytest.fixture
def tables():
    """Creates the tables in a schema of their own, so that the tests leave your data alone."""
    schema, engine = f"test_{uuid4().hex}", sessions.kw["bind"]
    sessions.configure(bind=engine.execution_options(schema_translate_map={None: schema}))
    with sessions.begin() as session:
        session.execute(CreateSchema(schema))
        Base.metadata.create_all(session.connection())
    yield
    sessions.configure(bind=engine)
    with sessions.begin() as session:
        session.execute(DropSchema(schema, cascade=True))
    engine.dispose()


@pytest.fixture
def client(tables, rota_queue):
    return TestClient(api)


@pytest.fixture
def outbox(monkeypatch):
    """The mails that tasks have sent, as pairs of an address and a text."""
    sent = []

    def send(to: str, text: str) -> None:
        sent.append((to, text))

    monkeypatch.setattr(mail, "send", send)
    return sent
