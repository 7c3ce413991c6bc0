"""Starting subreapers, and the process groups of their commands."""

import asyncio
import os
import sys
from typing import Any

import psutil
import pytest

from rota.io.process.subreaper import new_session_option
from rota.io.process.subreaper_pool import SubreaperPool


async def test_cancelling_take_during_startup_leaks_no_subreaper() -> None:
    pool = SubreaperPool()
    try:
        async with asyncio.timeout(60):
            taking = asyncio.create_task(pool.take())
            await asyncio.sleep(0)
            taking.cancel()
            await asyncio.wait([taking])
            assert taking.cancelled()
            subreaper = await pool.take()
            fork_server = psutil.Process(subreaper.pid).parent()
            assert fork_server is not None
            while len(found := fork_server.children()) > 1:
                await asyncio.sleep(0.01)
            assert [child.pid for child in found] == [subreaper.pid]
    finally:
        await pool.close()


@pytest.mark.parametrize("has_setsid", [True, False])
def test_a_command_leads_a_process_group_on_any_python(monkeypatch: pytest.MonkeyPatch, has_setsid: bool) -> None:
    spawn = os.posix_spawn

    def without_setsid(*args: Any, **options: Any) -> int:
        if "setsid" in options:
            raise RuntimeError("posix_spawn: setsid unavailable on this platform")
        return spawn(*args, **options)

    if not has_setsid:
        monkeypatch.setattr(os, "posix_spawn", without_setsid)
    argv = [sys.executable, "-S", "-c", "import os; raise SystemExit(os.getpgrp() != os.getpid())"]
    assert os.waitpid(os.posix_spawn(argv[0], argv, os.environ, **new_session_option()), 0)[1] == 0
