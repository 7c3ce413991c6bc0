"""The tests in this folder really run on the release that they name."""

from pathlib import Path

import pytest

import rota
from tests.compat.releases import as_on

pytestmark = pytest.mark.ci


@as_on("0.2.0", "0.3.0", "0.4.0")
def test_the_producer_the_worker_and_the_schema_are_those_of_the_release(site, release, environ_of):
    site.write("""
        @app.task(timeout_s=60)
        def packages(producer):
            return [producer, *rota.__path__]
    """)
    site.run("packages.enqueue(*rota.__path__)")
    site.worker()
    package = Path(environ_of(release).get("PYTHONPATH", Path(rota.__file__).parents[1]), "rota")
    assert site.outcomes() == [("done", [str(package)] * 2)]
    migrations = list(package.glob("**/0???_*.sql"))
    assert site.sql("SELECT count(*) FROM rota.migrations") == [(len(migrations),)]
