"""Starting subreapers, and the process groups of their commands."""

import asyncio
import os
import socket
import sys
from typing import Any

import psutil
import pytest

from rota.io.process.subreapers import subreaper_pool
from rota.io.process.subreapers.subreaper import new_session_option
from rota.io.process.subreapers.subreaper_pool import SubreaperDied, SubreaperPool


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


async def test_a_socket_stays_open_until_its_subreaper_has_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """macOS may shut down a socket whose only reference is in a message."""
    monkeypatch.setattr(subreaper_pool, "KEEPS_SENT_SOCKETS", True)
    pairs, socketpair = [], socket.socketpair
    monkeypatch.setattr(socket, "socketpair", lambda: pairs.append(socketpair()) or pairs[-1])
    pool = SubreaperPool()
    try:
        taking = asyncio.create_task(pool.take())
        await asyncio.sleep(0)
        _, sent = pairs[0]
        was_open = sent.fileno() >= 0
        await taking
        assert was_open and sent.fileno() < 0
    finally:
        await pool.close()


async def test_a_fork_server_that_dies_with_a_request_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subreaper_pool, "KEEPS_SENT_SOCKETS", True)
    monkeypatch.setattr(subreaper_pool, "_PROGRAM", "import select, sys; select.select([int(sys.argv[2])], [], [])")
    pool = SubreaperPool()
    try:
        with pytest.raises(SubreaperDied, match="exited"):
            await pool.take()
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
