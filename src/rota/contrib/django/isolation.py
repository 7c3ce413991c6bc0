"""Sends Rota to Django's test database while tests run, whatever DSN is configured.

Django switches to a test database by changing NAME in its settings, and sends no signal. So the names are recorded at
start, and compared whenever an app uses its pool.
"""

import json
import os
import sys
from typing import Final

from django.conf import settings
from django.db import connections

from rota.contrib.django import conf
from rota.contrib.django.dsn import project_dsn
from rota.errors import SettingsError
from rota.io import private_api
from rota.io.postgres import framework

VARIABLE: Final = "_ROTA_DJANGO_TEST_DATABASES"
"""Passes the test databases to child processes, such as workers: JSON of {alias: [real name, test name]}."""
_FOR_CELERY: Final = (
    ' For Celery\'s tasks without a database, set CELERY_BROKER_URL = "memory://" and CELERY_RESULT_BACKEND = '
    '"cache+memory://" in the test settings, and no CELERY_BROKER_TRANSPORT. For celery_session_worker, let your '
    "celery_config fixture request django_db_setup."
)


class TestDatabases:
    """The Django test databases of this process. It implements `rota.io.postgres.framework.Redirect`.

    Attributes:
        uses: Incremented whenever an app may have written to the test database on one of Rota's own connections.
    """

    def __init__(self) -> None:
        self.uses = 0
        self._real_names: dict[str, str] = {}
        self._inherited: dict[str, list[str]] | None = json.loads(os.environ.get(VARIABLE, "null"))

    def record_real_names(self) -> None:
        """Records the database names before Django creates test databases. In a child of a test, uses that test's."""
        if self._real_names:
            return
        self._real_names = {alias: _name_of(alias) for alias in connections}
        for alias, (real_name, test_name) in (self._inherited or {}).items():
            if self._real_names.get(alias) == real_name != test_name:
                connections[alias].close()
                connections.settings[alias]["NAME"] = test_name

    def is_testing(self) -> bool:
        """Whether Django's test runner, `testserver` or pytest-django runs in this process, or started it."""
        modules = sys.modules
        return (
            self._inherited is not None
            or "pytest_django.plugin" in modules
            or "django.core.management.commands.testserver" in modules
            # setup_test_environment() sets this. `mail.outbox` is public, but also appears outside of tests.
            or hasattr(getattr(modules.get("django.test.utils"), "_TestState", None), "saved_data")
        )

    def is_redirected(self) -> bool:
        """Whether tests are running, and the project has not opted out."""
        return self.is_testing() and bool(getattr(settings, "ROTA_USE_TEST_DATABASE", True))

    def lacks_postgres(self, alias: str | None = None) -> bool:
        """Whether tests are running on another database system, where only the in-memory queue can hold jobs."""
        return self.is_redirected() and connections[alias or conf.alias()].vendor != "postgresql"

    def exists(self, alias: str | None = None) -> bool:
        """Whether Django's connection to Rota's database, or to one of several, goes to a test database."""
        alias = alias or conf.alias()
        if self._inherited is not None:
            self.record_real_names()
        database, name = connections.settings[alias], _name_of(alias)
        return name != self._real_names.get(alias) or bool(name and name == database["TEST"]["NAME"])

    def address(self, alias: str | None = None) -> str:
        """Returns the DSN of the test database, even before Django has created it.

        Raises:
            SettingsError: The database is not PostgreSQL.
        """
        if self.exists(alias):
            return project_dsn(alias)
        creation = conf.connection(alias).creation
        private_api.require(type(creation), "_get_test_db_name")
        return project_dsn(alias, dbname=creation._get_test_db_name())

    def export(self) -> None:
        """Makes the child processes that start from now on use the current test databases."""
        if not self.is_redirected():
            os.environ.pop(VARIABLE, None)
            for name in (None, *conf.several()):
                os.environ.pop(framework.test_variable(name), None)
            return
        if connections[conf.alias()].vendor == "postgresql":
            for name in (None, *conf.several()):
                os.environ[framework.test_variable(name)] = self.address(name)
        names = {alias: [real, _name_of(alias)] for alias, real in self._real_names.items()}
        os.environ[VARIABLE] = json.dumps(names)

    def dsn(self, name: str | None) -> str | None:
        """See `Redirect.dsn`."""
        self.export()
        if not self.is_redirected():
            return None
        self.uses += 1
        return self.address(name if name in conf.several() else None)

    def before_use(self) -> bool:
        """See `Redirect.before_use`."""
        if not self.is_testing():
            return False
        if self.is_redirected() and not any(map(self.exists, conf.aliases())):
            raise SettingsError(
                f"Rota does not use the real database during tests, and Django has not created a test database for "
                f"{conf.alias()!r}. Make this call inside a TestCase or TransactionTestCase whose `databases` include "
                f"{conf.alias()!r} (with pytest-django: the django_db mark), or use rota.testing.in_memory(app)."
                + (_FOR_CELERY if "rota.contrib.celery" in sys.modules else "")
            )
        return True


def _name_of(alias: str) -> str:
    """Returns the current NAME of a database as text. That of SQLite is often a `Path`."""
    return str(connections.settings[alias]["NAME"] or "")


DATABASES: Final = TestDatabases()


def install() -> None:
    """Makes every rota.App of this process follow Django's test database."""
    framework.register(redirect=DATABASES)
