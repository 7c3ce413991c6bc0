"""The shortcuts of the test helpers give the same results as a new interpreter and psql."""

import sys

import pytest

from tests.integration.loaded import FRESH
from tests.integration.programs import run
from tests.polling import polled, polling

PROGRAM = """
import atexit, os, sys
import __main__

print("preloader.py" in open("/proc/self/cmdline").read().split("\\0")[2].split("/"), file=sys.stderr)
print(sys.argv, sys.path, os.getcwd(), os.getppid(), os.umask(0), os.listdir("/proc/self/fd"), input())
print(vars(__main__) is globals(), globals().get("__file__"), os.environ["ROTA_DSN"], sys.stdout.encoding)
atexit.register(print, "at exit")
sys.exit(3)
"""


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.skipif(sys.platform != "linux", reason="programs are preloaded only on Linux")
@pytest.mark.parametrize("args", [["main.py"], ["-P", "main.py"], ["-c", PROGRAM]], ids=["script", "-P", "-c"])
def test_a_forked_program_sees_what_a_new_one_sees(args, tmp_path):
    (tmp_path / "main.py").write_text(PROGRAM)
    forked, new = (
        run([sys.executable, *args, "word"], folder=tmp_path, environ={"ROTA_DSN": "unused", **more}, stdin="text")
        for more in ({}, FRESH)
    )
    assert (forked.err, new.err) == ("True\n", "False\n")
    assert (forked.status, forked.out) == (3, new.out)


def test_a_polled_query_prints_what_psql_prints(migrated_dsn, psql):
    psql(migrated_dsn, "SELECT rota.enqueue('mail', '[\"ü\"]') FROM generate_series(1, 2)")
    query = "SELECT id, payload, result, kind LIKE 'm%', run_after FROM rota.jobs ORDER BY id"
    printed = psql(migrated_dsn, query)
    with polling():
        assert polled(migrated_dsn, query) == printed
        with pytest.raises(AssertionError, match="does not exist"):
            psql(migrated_dsn, "SELECT nothing FROM rota.jobs")
