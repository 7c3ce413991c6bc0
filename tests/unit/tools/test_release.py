"""`./dev release` accepts only the next version, and finds each place that states it."""

import pytest

import rota
from tests.pages import ROOT
from tools.release import ReleaseError, versions

RELEASED = ["0.8.0", "0.9.0"]


@pytest.mark.parametrize("recorded", [RELEASED, [*RELEASED, "0.10.0"]])
def test_the_next_version_can_be_recorded_until_it_has_a_commit(recorded):
    versions.check("0.10.0", released=RELEASED, recorded=recorded)
    with pytest.raises(ReleaseError, match=r"0\.10\.0 is already released"):
        versions.check("0.10.0", released=[*RELEASED, "0.10.0"], recorded=recorded)


@pytest.mark.parametrize(
    ("version", "message"),
    [("v1.0.0", "Invalid"), ("1.0", "Invalid"), ("0.8.1", "already released"), ("0.11.0", "Add the commit of 0.10.0")],
)
def test_other_versions_are_refused(version, message):
    with pytest.raises(ReleaseError, match=message):
        versions.check(version, released=RELEASED, recorded=[*RELEASED, "0.10.0"])


@pytest.mark.parametrize("name", versions.PLACES)
def test_a_file_states_the_current_version_only_where_it_is_replaced(name):
    text = (ROOT / name).read_text()
    assert versions.with_version(name, text, "10.0.0") == text.replace(rota.__version__, "10.0.0") != text


def test_the_first_section_of_the_changelog_gets_the_version():
    def heading(first):
        return versions.with_version(versions.CHANGELOG, f"# Changelog\n## [{first}]\n## [0.8.0]\n", "1.0.0")

    assert heading("Unreleased") == heading("1.0.0") == "# Changelog\n## [1.0.0]\n## [0.8.0]\n"
    with pytest.raises(ReleaseError, match="Unreleased"):
        heading("0.9.0")
