"""Keepers as whoever runs commands takes them."""

import asyncio
import os
import sys
from typing import Any

import psutil
import pytest

from rota.io.process.subreaper import apart
from rota.io.process.subreaper_pool import SubreaperPool


async def test_who_is_cancelled_while_a_keeper_starts_leaves_none_behind() -> None:
    keepers = SubreaperPool()
    try:
        async with asyncio.timeout(60):
            taking = asyncio.create_task(keepers.take())
            await asyncio.sleep(0)
            taking.cancel()
            await asyncio.wait([taking])
            assert taking.cancelled()
            keeper = await keepers.take()
            nursery = psutil.Process(keeper.pid).parent()
            assert nursery is not None
            while len(found := nursery.children()) > 1:
                await asyncio.sleep(0.01)
            assert [child.pid for child in found] == [keeper.pid]
    finally:
        await keepers.close()


@pytest.mark.parametrize("knows_setsid", [True, False])
def test_a_command_leads_a_process_group_on_any_python(monkeypatch: pytest.MonkeyPatch, knows_setsid: bool) -> None:
    spawn = os.posix_spawn

    def without_setsid(*args: Any, **options: Any) -> int:
        if "setsid" in options:
            raise RuntimeError("posix_spawn: setsid unavailable on this platform")
        return spawn(*args, **options)

    if not knows_setsid:
        monkeypatch.setattr(os, "posix_spawn", without_setsid)
    argv = [sys.executable, "-S", "-c", "import os; raise SystemExit(os.getpgrp() != os.getpid())"]
    assert os.waitpid(os.posix_spawn(argv[0], argv, os.environ, **apart()), 0)[1] == 0
