"""Runs commands in the Django project of `django_site`, and gives tests its database."""

import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.integration.programs import run_in
from tests.postgres_servers import Server

SITE = Path(__file__).parent / "django_site"


def environment(dsn: str, **more: object) -> dict[str, str]:
    parts = conninfo_to_dict(dsn)
    words = {"NAME": "dbname", "USER": "user", "PASSWORD": "password", "HOST": "host", "PORT": "port"}
    database = {word: parts.get(part) or "" for word, part in words.items()} | more
    clean = {name: value for name, value in os.environ.items() if not name.startswith("ROTA_")}
    return {**clean, "SHOP_DATABASE": json.dumps(database), "DJANGO_SETTINGS_MODULE": "shop.settings"}


def run(dsn: str, *args: str, **variables: str) -> str:
    done = run_in(environment(dsn) | variables, [sys.executable, *args], folder=SITE, timeout_s=280)
    assert done.status == 0, done.out + done.err
    return done.out


@pytest.fixture(scope="module")
def shop_template(default_server: Server) -> Iterator[str]:
    with default_server.database(template=default_server.template()) as dsn:
        run(dsn, "manage.py", "migrate", "-v", "0")
        yield str(conninfo_to_dict(dsn)["dbname"])


@pytest.fixture
def shop(default_server: Server, shop_template: str) -> Iterator[str]:
    """A fresh database with the tables of Rota and of the project."""
    with default_server.database(template=shop_template) as dsn:
        yield dsn
