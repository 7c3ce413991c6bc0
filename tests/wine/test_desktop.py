"""Runs the tests of `tests/desktop` on the Windows Python."""

import pytest

from tests.pages import ROOT
from tests.wine.windows_python import windows_path

pytestmark = pytest.mark.soak

TIMEOUT_S = 900


@pytest.mark.timeout(TIMEOUT_S + 60)
def test_the_tests_for_every_system_pass(wine, tmp_path):
    options = ["--confcutdir", "tests/desktop", "--basetemp", windows_path(tmp_path), "-p", "no:cacheprovider"]
    done = wine.run(["-m", "pytest", "-q", "-rs", *options, "tests/desktop"], folder=ROOT, timeout_s=TIMEOUT_S)
    print(done.out, done.err)
    assert done.status == 0
