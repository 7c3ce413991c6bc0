"""The fixtures for tests that run on several releases. See `releases.py`."""

import functools
from contextlib import ExitStack

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.compat.deployment import source_of
from tests.compat.releases import CURRENT, Site
from tests.integration.programs import run_rota


@pytest.fixture
def release(request):
    """The version that the test runs on."""
    return getattr(request, "param", CURRENT)


@pytest.fixture(scope="session")
def environ_of():
    """Returns the variables with which a process runs a release: `site.worker(**environ_of("0.4.0"))`."""

    def environ(version):
        return {} if version == CURRENT else {"PYTHONPATH": str(source_of(version))}

    return environ


@pytest.fixture(scope="session")
def template_of(default_server, environ_of, fast_place):
    """Returns the name of a database with the schema of a release."""
    with ExitStack() as databases:

        @functools.cache
        def template(version):
            if version == CURRENT:
                return default_server.template()
            dsn = databases.enter_context(default_server.database())
            done = run_rota(["migrate", "up"], folder=fast_place, environ={"ROTA_DSN": dsn, **environ_of(version)})
            assert done.status == 0, done.err
            return conninfo_to_dict(dsn)["dbname"]

        yield template


@pytest.fixture
def site(release, default_server, template_of, environ_of, tmp_path):
    with (
        default_server.database(template=template_of(release)) as dsn,
        Site(tmp_path / "site", dsn, environ_of(release)) as site,
    ):
        yield site
