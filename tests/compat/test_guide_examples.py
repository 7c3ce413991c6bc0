"""The programs in the last release's guide print the same, and leave the same jobs, as they did on that release."""

import pytest

from bench.upgrade.deployment import LAST_RELEASE
from tests.compat import guide_examples

pytestmark = pytest.mark.ci


def test_the_examples_of_the_last_release_do_the_same_today(default_server, tmp_path):
    pages = guide_examples.guides_of(LAST_RELEASE, tmp_path / "guide")
    effects = guide_examples.effects(pages, tmp_path, default_server)
    assert effects
    assert effects == guide_examples.recorded(LAST_RELEASE)
