"""What `rota worker` prints on a terminal. `test_program_logging.py` covers files and pipes."""

import os
import re
import select

from tests.integration import loaded
from tests.integration.programs import ROTA, clean_environment, until

PROGRAM = """
import rota

app = rota.App()

@app.task
def greet(name: str):
    rota.current().log.info("greeting", kind="warm")
    return name

@app.task(max_tries=2, retry=rota.Fixed(0), isolation="process")
def charge():
    raise ConnectionError("no answer")

@app.cron("0 3 29 2 *")
def leap():
    pass
"""


def test_a_terminal_gets_the_tasks_once_and_short_lines_for_jobs(tmp_path, migrated_dsn, psql):
    (tmp_path / "shop.py").write_text(PROGRAM)
    greet = psql(migrated_dsn, """SELECT id FROM rota.enqueue('greet', '{"name": "Lovelace"}')""")[:18]
    charge = psql(migrated_dsn, "SELECT id FROM rota.enqueue('charge')")[:18]
    environ = clean_environment({"ROTA_DSN": migrated_dsn, "ROTA_POLL_S": "0.1"})
    ours, theirs = os.openpty()
    shown = bytearray()
    with open(ours, "rb", buffering=0) as screen, open(theirs, "wb") as terminal:

        def has_all_lines():
            while select.select([screen], [], [], 0)[0]:
                shown.extend(screen.read(65_536))
            return all(text in shown for text in (b"] done", b"] failed", b"schedule added"))

        argv = [*ROTA, "worker", "shop:app", "--processes=2"]
        worker = loaded.Process(argv, cwd=tmp_path, env=environ, stdout=terminal, stderr=terminal)
        try:
            until(has_all_lines, "both jobs have ended")
        finally:
            worker.terminate()
            worker.wait()
    text = re.sub(r"\x1b\[\d+m", "", shown.decode())
    for line in (
        "tasks: charge, greet, leap",
        "schedule: leap (cron 0 3 29 2 * UTC)",
        f"greet[{greet}] greeting",
        "kind=warm",
        f"greet[{greet}] done in ",
        f"[warning  ] charge[{charge}] try 1 of 2 failed: ConnectionError: no answer (shop.py:13)",
        f"charge[{charge}] will retry in ",
        "Traceback",
        f"charge[{charge}] failed: ConnectionError",
    ):
        assert text.count(line) == 1, text
    assert not re.search(r"Lovelace|kinds?=(?!warm)|holder=|pass added", text), text
