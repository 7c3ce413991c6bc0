"""`constraints.txt` pins what `pyproject.toml` requires, and names no index."""

import re
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.pages import ROOT
from tests.tidy.files import assert_none

pytestmark = pytest.mark.ci

LINES = (ROOT / "constraints.txt").read_text().splitlines()


def test_each_requirement_has_a_pin_that_satisfies_it() -> None:
    def applying(texts: list[str]) -> list[Requirement]:
        return [need for need in map(Requirement, texts) if not need.marker or need.marker.evaluate()]

    config = tomllib.loads((ROOT / "pyproject.toml").read_text())
    extras = config["project"]["optional-dependencies"].values()
    groups = [config["build-system"]["requires"], config["project"]["dependencies"], *extras]
    needs = [need for group in groups for need in applying(group) if need.name != "rota"]
    pins = applying([line for line in LINES if not line.startswith("#")])
    versions = {pin.name: str(pin.specifier).removeprefix("==") for pin in pins}
    offenders = [
        str(need)
        for need in needs
        if (version := versions.get(canonicalize_name(need.name))) is None or version not in need.specifier
    ]
    assert_none("Run ./dev constraints for these requirements", offenders)


def test_the_file_has_only_versions_and_markers() -> None:
    allowed = re.compile(r"# [\w ]+:|# +\./dev constraints|[a-z0-9-]+==[\w.]+( ; [^/@]+)?")
    assert_none("Not a pin", [line for line in LINES if not allowed.fullmatch(line)])
