"""The fixture for tests that run the code of a release."""

from contextlib import ExitStack

import pytest

from tests.compat.deployment import CURRENT, environ_of
from tests.integration.sites import Site


@pytest.fixture
def site_of(default_server, tmp_path):
    """Returns a function that creates a site with the code and the schema of a release."""
    with ExitStack() as stack:

        def create(release):
            template = default_server.template() if release == CURRENT else "template0"
            dsn = stack.enter_context(default_server.database(template=template))
            folder = tmp_path / f"site-{len(list(tmp_path.iterdir()))}"
            site = stack.enter_context(Site(folder, dsn, environ_of(release)))
            done = site.rota("migrate", "up")
            assert done.status == 0, done.err
            return site

        yield create
