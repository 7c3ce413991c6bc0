"""The kernel timer that kills its own process."""

import signal
import subprocess
import sys

import pytest

PROGRAM = """
import sys, time
from math import inf
from rota.io.clock import lease_clock
from rota.io.process.system.kill_timer import KillTimer

timer = KillTimer()
timer.set(lease_clock() + 0.2)
if sys.argv[1] == "disarmed":
    timer.set(inf)
elif sys.argv[1] == "closed":
    timer.close()
    timer.close()
    timer.set(lease_clock() + 0.1)
time.sleep(0.5)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has such a timer")
@pytest.mark.parametrize(("action", "status"), [("set", -signal.SIGKILL), ("disarmed", 0), ("closed", 0)])
def test_the_timer_kills_its_process_unless_it_is_disarmed_or_closed(action: str, status: int) -> None:
    assert subprocess.run([sys.executable, "-c", PROGRAM, action], check=False, timeout=60).returncode == status
