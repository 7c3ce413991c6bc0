"""However a test run ends, it leaves no server behind."""

import os
import signal
import sys

import pytest

from tests import supervisor
from tests.integration.programs import lives, running, until

RUN = """
import subprocess, sys
trap = "trap '' TERM;" if sys.argv[1] == "exit" else ""
server = subprocess.Popen(["sh", "-c", f"{trap} echo >&2 started; exec sleep 600"], start_new_session=True)
print(server.pid, flush=True)
if sys.argv[1] == "wait":
    server.wait()
sys.exit(3)
"""


def supervised(folder, argument):
    return running([sys.executable, supervisor.__file__, sys.executable, "-c", RUN, argument], folder=folder)


def test_the_commands_status_is_returned_after_its_server_has_ended(tmp_path):
    with supervised(tmp_path, "exit") as run:
        assert run.status() == 3
        assert not lives(int(run.out))


@pytest.mark.parametrize(
    ("send", "number"),
    [(os.killpg, signal.SIGINT), (os.killpg, signal.SIGKILL), (os.kill, signal.SIGTERM), (os.kill, signal.SIGKILL)],
    ids=["Ctrl-C", "job killed", "terminated", "killed"],
)
def test_an_interrupted_run_ends_its_server(tmp_path, send, number):
    with supervised(tmp_path, "wait") as run:
        run.says("started")
        server = int(until(lambda: run.out, "the server's pid"))
        send(run.pid, number)
        assert run.status() != 0
        until(lambda: not lives(server), "the server ends")
