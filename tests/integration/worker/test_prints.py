"""A handler's `print` output is flushed line by line, so that it is not lost if the handler hangs and is killed."""

from pathlib import Path

import pytest

from tests.integration.programs import ROTA, running, until
from tests.postgres_servers import Psql

pytestmark = pytest.mark.ci

PROGRAM = """
import pathlib, threading
import rota

app = rota.App()

@app.job(isolation={isolation!r}, limit=1)
def hangs(ctx):
    print("before the lock")
    pathlib.Path("hangs").touch()
    threading.Event().wait()
"""


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
def test_a_printed_line_is_not_buffered(isolation: str, tmp_path: Path, migrated_dsn: str, psql: Psql) -> None:
    (tmp_path / "shop.py").write_text(PROGRAM.format(isolation=isolation))
    psql(migrated_dsn, "SELECT rota.enqueue('hangs', '{}')")
    with running([*ROTA, "worker", "shop:app", "--alone"], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}) as it:
        until((tmp_path / "hangs").exists, "the handler hangs")
        assert it.out == "before the lock\n"
