"""The programs in the guides of each release print the same, and leave the same jobs, as they did on that release."""

import difflib

import pytest

from tests.compat import guide_examples
from tests.compat.deployment import VERSIONS

pytestmark = pytest.mark.ci

WITHOUT_NEW_EXAMPLES = ("0.7.0",)
"""The releases whose guides have only the programs of earlier ones, which are run for those."""


@pytest.mark.parametrize("version", VERSIONS)
def test_the_examples_of_a_release_do_the_same_today(version, default_server, tmp_path):
    now = guide_examples.effects(version, tmp_path, default_server)
    assert now or version in WITHOUT_NEW_EXAMPLES
    if differences := list(difflib.unified_diff(guide_examples.recorded(version), now, version, "today", lineterm="")):
        pytest.fail("\n".join(differences))
