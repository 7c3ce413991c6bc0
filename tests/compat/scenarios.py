"""Plays the scenarios of all releases in one deployment, each of which continues the one before it."""

from packaging.version import Version

from tests.compat import (
    bank_scenario,
    club_scenario,
    depot_scenario,
    inn_scenario,
    mill_scenario,
    scenario,
    studio_scenario,
)

LATER = (
    ("0.2.0", studio_scenario.write_journal),
    ("0.3.0", bank_scenario.play),
    ("0.3.0", bank_scenario.write_journal),
    ("0.4.0", depot_scenario.play),
    ("0.5.0", club_scenario.play),
    ("0.6.0", mill_scenario.play),
    ("0.7.0", inn_scenario.play),
)
"""The parts after the first two, each with the release that has added its features."""


def play(site, version):
    """Plays the scenarios that a release can run. Returns the secrets that a user would have kept, by file name."""
    credential = scenario.play(site)
    secrets = studio_scenario.play(site, credential)
    for since, part in LATER:
        if Version(since) <= Version(version):
            part(site)
    return secrets | {"pool-credential": credential}
