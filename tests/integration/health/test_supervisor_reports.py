"""The reports that a supervised process sends after it has started."""

import asyncio
import os
import signal
import sys

from rota.io import timeouts
from rota.io.process.supervision.supervisor import RETIRED_MAX, Command, ProcessTree
from tests.integration.programs import WAIT_S

CHILD = """
import os, sys, time
os.write(int(sys.argv[2]), b"ready\\nrestarting\\n")
time.sleep(600)
"""


async def test_a_process_that_hangs_while_it_restarts_is_killed(monkeypatch):
    # Only the wait after the first report is short, however slowly the process starts.
    delays, timeout = [WAIT_S], timeouts.timeout
    monkeypatch.setattr(timeouts, "timeout", lambda delay_s: timeout(delays.pop() if delays else delay_s))
    tree = ProcessTree([Command("hangs", [sys.executable, "-c", CHILD], ready_s=0.05)], grace_s=30, restart=False)
    async with asyncio.timeout(WAIT_S):
        assert await tree.run() == 128 + 9
    assert tree._was_ready and tree.statuses == []


RETIRES = """
import os, sys, time
os.write(int(sys.argv[-1]), b"retiring\\n")
time.sleep(600)
"""


async def test_the_number_of_draining_children_is_bounded(caplog):
    tree = ProcessTree([Command("retires", [sys.executable, "-S", "-c", RETIRES], ready_s=60)], grace_s=30)
    running = asyncio.create_task(tree.run())
    try:
        for waits in (1, 2):
            async with asyncio.timeout(60):
                while caplog.text.count("the replacement waits") < waits:
                    assert len(tree.pids) <= RETIRED_MAX + 1
                    await asyncio.sleep(0.02)
            assert len(tree.pids) == RETIRED_MAX + 1
            os.kill(min(tree.pids), signal.SIGKILL)
    finally:
        tree.stop()
        await running
    assert not tree.pids
