"""Follows the example of the manual's page."""

import sys
from pathlib import Path

import pytest

from tests.integration.programs import ROTA, run, run_rota, running
from tests.integration.rota_calls import shop_in
from tests.pages import blocks_of

pytestmark = pytest.mark.soak

PAGE = Path(__file__).parents[3] / "docs/operations/several-databases.md"


def test_the_example_prints_the_documented_output(tmp_path, dsn, migrated_dsn):
    settings, program, _commands, output, *_ = blocks_of(PAGE)
    environ = {"ROTA_DSN_EU": dsn, "ROTA_DSN_US": migrated_dsn}
    with shop_in(tmp_path, program.text) as folder:
        (folder / "rota.toml").write_text(settings.text)
        assert run_rota(["migrate", "up"], folder=folder, environ=environ).status == 0
        with running([*ROTA, "worker", "shop:app"], folder=folder, environ=environ):
            done = run([sys.executable, "shop.py"], folder=folder, environ=environ)
    assert done.out.strip() == output.text.strip(), done.err
