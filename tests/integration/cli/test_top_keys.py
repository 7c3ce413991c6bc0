"""`rota top` quits on `q` and restores the terminal however it ends."""

import contextlib
import os
import select
import signal
import subprocess
import termios

import pytest

from tests.integration.programs import ROTA, clean_environment

pytestmark = pytest.mark.ci

WAIT_S = 60.0
LEAVE_SCREEN, SHOW_CURSOR = b"\x1b[?1049l", b"\x1b[?25h"


def read_until(terminal, *wanted):
    seen = b""
    while not all(part in seen for part in wanted):
        assert select.select([terminal], [], [], WAIT_S)[0], f"{wanted} is not in {seen!r}"
        seen += os.read(terminal, 65_536)


@contextlib.contextmanager
def top(dsn, folder, *, every):
    """Yields the process and the terminal's other end. The terminal must be restored when the block ends."""
    ours, theirs = os.openpty()
    before = termios.tcgetattr(theirs)
    program = subprocess.Popen(
        [*ROTA, "top", "--every", every],
        cwd=folder,
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
        env=clean_environment({"ROTA_DSN": dsn, "COLUMNS": "200", "LINES": "24", "TERM": "xterm"}),
    )
    try:
        read_until(ours, b"0 due")
        yield program, ours
        assert termios.tcgetattr(theirs) == before
    finally:
        program.kill()
        program.wait()
        os.close(ours)
        os.close(theirs)


def test_q_quits_without_waiting_for_the_next_refresh(tmp_path, migrated_dsn):
    with top(migrated_dsn, tmp_path, every="3600") as (program, terminal):
        os.write(terminal, b"xq")
        read_until(terminal, LEAVE_SCREEN, SHOW_CURSOR)
        assert program.wait(WAIT_S) == 0


@pytest.mark.soak
@pytest.mark.parametrize(("number", "status"), [(signal.SIGINT, 0), (signal.SIGTERM, 143), (signal.SIGQUIT, 131)])
def test_a_signal_restores_the_terminal(tmp_path, migrated_dsn, number, status):
    with top(migrated_dsn, tmp_path, every="3600") as (program, terminal):
        program.send_signal(number)
        read_until(terminal, LEAVE_SCREEN, SHOW_CURSOR)
        assert program.wait(WAIT_S) == status


def test_an_error_restores_the_terminal(tmp_path, migrated_dsn, psql):
    with top(migrated_dsn, tmp_path, every="0.5") as (program, terminal):
        psql(migrated_dsn, "ALTER SCHEMA rota RENAME TO moved")
        read_until(terminal, LEAVE_SCREEN, SHOW_CURSOR, b"rota: ")
        assert program.wait(WAIT_S) == 1
