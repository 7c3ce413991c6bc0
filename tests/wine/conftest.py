"""The fixture `wine`: a Windows Python under Wine, which the tests of one process share."""

import pytest

from tests.wine.windows_python import windows_python


@pytest.fixture(scope="session")
def wine(tmp_path_factory):
    with windows_python(tmp_path_factory.mktemp("wine")) as python:
        yield python
