"""A PostgreSQL server that a program starts from a folder, for development, demonstrations and tests.

It is not for production: it has one machine, one superuser without a password, and no backups. It listens only on a
Unix socket, in a folder that other users cannot access.

- The server stops when the process that started it exits, however that happens, and no committed data is lost.
- There is one server per folder. The server's own processes hold the folder's lock, so it is free exactly when the last
  of them has exited. A second program attaches to the running server, and loses its connections when the owner stops
  it.
"""

import os
import re
import signal
import subprocess
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Self

from rota.errors import EmbeddedError
from rota.io.postgres.embedded.binaries import (
    ENVIRONMENT,
    ServerUser,
    find_binaries,
    launch_command,
    needs_watcher,
    server_user,
    watch_command,
)
from rota.io.postgres.embedded.folder import Folder, dsn_of
from rota.io.postgres.embedded.initdb import binaries_for, make_data
from rota.io.postgres.embedded.probe import DATABASE, PORT, State, probe_server

__all__ = ["EmbeddedPostgres", "find_binaries"]

START_S_MAX = 60.0  # crash recovery replays at most one checkpoint's worth of WAL, which takes seconds on a slow disk
STOP_S_MAX = 30.0  # a fast shutdown waits for a checkpoint; the immediate shutdown after this time loses nothing either
QUIT_S_MAX = 5.0  # an immediate shutdown waits for nothing
POLL_S_MIN = 0.01  # a warm start takes a few of these
POLL_S_MAX = 0.1  # each probe of a starting server adds a line to its log

SETTINGS = frozendict(
    {
        "shared_buffers": "128MB",
        "max_connections": "100",
        "timezone": "UTC",
        "log_timezone": "UTC",
        "log_checkpoints": "off",  # it would add a line every five minutes to a log that only a restart rotates
        "cluster_name": "rota",  # seen in ps
    }
)
WITHOUT_FSYNC = frozendict({"fsync": "off", "synchronous_commit": "off", "full_page_writes": "off"})
# The caller may not change the settings that keep the server private and let other processes find it.
_FIXED = frozenset(
    {"listen_addresses", "port", "unix_socket_directories", "unix_socket_permissions", "unix_socket_group"}
    | {"config_file", "data_directory", "hba_file", "ident_file", "external_pid_file"}
)


class EmbeddedPostgres:
    """The server of one folder. This object either starts and owns it, or attaches to one that is already running.

    Use it as a context manager, or call `start` and `stop`. The server's address is `dsn`.
    """

    def __init__(
        self,
        folder: Path,
        *,
        binaries: Path | None = None,
        settings: Mapping[str, str] = frozendict(),
        fsync: bool = True,
        timeout_s: float = START_S_MAX,
    ) -> None:
        """Stores the arguments. Nothing is created or started yet.

        Args:
            folder: Holds the data, the log and the lock. It is created on the first start, and kept afterwards.
            binaries: The folder of PostgreSQL's programs. The default matches the data's major version, or for a new
                folder is the result of `find_binaries`.
            settings: PostgreSQL settings by name, which override Rota's. Addresses and paths cannot be set.
            fsync: Set this to False only for data that may be lost: a power cut then destroys it.
            timeout_s: How long `start` may take, not counting the creation of the data.

        Raises:
            EmbeddedError: A setting may not be changed, or its name is invalid.
        """
        for name in settings:
            if name in _FIXED or not re.fullmatch(r"[a-z_][a-z0-9_.]*", name):
                raise EmbeddedError(f"{name!r} cannot be set on an embedded PostgreSQL.")
        self._folder = Folder.at(folder)
        self._binaries = binaries
        self._settings = {**SETTINGS, **({} if fsync else WITHOUT_FSYNC), **settings}
        self._fsync = fsync
        self._timeout_s = timeout_s
        self._server: subprocess.Popen[bytes] | None = None
        self._watcher: subprocess.Popen[bytes] | None = None
        self._dsn: str | None = None
        self._pid: int | None = None

    @property
    def dsn(self) -> str:
        """The address of database `rota`, for asyncpg, psycopg, SQLAlchemy and psql.

        Raises:
            EmbeddedError: The server has not been started, or has been stopped.
        """
        if self._dsn is None:
            raise EmbeddedError(f"The PostgreSQL in {self._folder.path} was not started.")
        return self._dsn

    @property
    def pid(self) -> int | None:
        """The server's process ID, or None if it has not been started."""
        return self._pid

    @property
    def owner(self) -> bool:
        """Whether this object started the server, and will stop it."""
        return self._server is not None

    def start(self) -> str:
        """Starts the server or attaches to the running one, and waits until it accepts connections.

        Only the main thread can start a server, because the server stops when the thread that started it exits. Any
        thread can attach. If this object's server is already running, the call does nothing.

        Returns:
            The DSN. The caller must eventually call `stop`.

        Raises:
            EmbeddedError: The server did not start in time, or the folder or PostgreSQL cannot be used. The message
                includes the last lines of the server's log.
        """
        if self._server is not None and self._server.poll() is None and self._dsn is not None:
            return self._dsn
        self.stop()
        try:
            return self._start_or_attach()
        except OSError as error:
            raise EmbeddedError(f"{self._folder.path} cannot hold a PostgreSQL: {error.strerror or error}.") from error

    def stop(self) -> None:
        """Stops the server and waits for it to exit if this object started it. Otherwise it only detaches.

        Open connections are closed, and committed data is on disk. It may be called at any time, and repeatedly.
        """
        server, watcher = self._server, self._watcher
        self._server = self._watcher = self._dsn = self._pid = None
        if server is None:
            return
        try:
            _shut_down(server)
        finally:
            if watcher is not None:
                watcher.kill()
                watcher.wait()
            self._folder.drop_socket_folder_if_free()

    def __enter__(self) -> Self:
        """Starts the server."""
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stops the server."""
        self.stop()

    def _start_or_attach(self) -> str:
        deadline = time.monotonic() + self._timeout_s
        wait_s = POLL_S_MIN
        self._folder.prepare()
        while True:
            lock = self._folder.try_lock()
            if lock is not None:
                try:
                    return self._start_server(lock)
                finally:
                    os.close(lock)  # closed but not unlocked: the server has inherited the lock
            if self._attach():
                return self.dsn
            if time.monotonic() > deadline:
                raise EmbeddedError(
                    f"{self._folder.path} is held by {self._folder.lock_holder()}, and no PostgreSQL answered there "
                    f"for {self._timeout_s:g} s: end that process, or choose another folder."
                )
            time.sleep(wait_s)
            wait_s = min(wait_s * 2, POLL_S_MAX)

    def _attach(self) -> bool:
        running = self._folder.postmaster()
        if running is None or running.socket_folder is None:
            return False
        result = probe_server(running.socket_folder)
        if result.state is State.REFUSED:
            raise EmbeddedError(f"The PostgreSQL in {self._folder.path} refuses database {DATABASE}: {result.text}.")
        if result.state is not State.READY:
            return False
        self._pid = running.pid
        self._dsn = dsn_of(running.socket_folder)
        return True

    def _start_server(self, lock: int) -> str:
        if threading.current_thread() is not threading.main_thread():
            raise EmbeddedError(
                "An embedded PostgreSQL ends with the thread that starts it: start it in the program's main thread."
            )
        folder = self._folder
        binaries = binaries_for(folder, explicit=self._binaries)
        user = server_user(folder.path)
        if folder.major() is None:
            make_data(folder, binaries=binaries, user=user, lock=lock, fsync=self._fsync)
        folder.clear_stale()
        socket_folder = folder.make_socket_folder(user)
        try:
            self._spawn(binaries=binaries, user=user, lock=lock, socket_folder=socket_folder)
            self._await_ready(socket_folder)
        except BaseException:
            self.stop()
            folder.drop_socket_folder()
            raise
        return self.dsn

    def _spawn(self, *, binaries: Path, user: ServerUser, lock: int, socket_folder: Path) -> None:
        quoted = str(socket_folder).replace('"', '""')  # the setting is a list of names
        settings = {
            **self._settings,
            "listen_addresses": "",
            "port": str(PORT),
            "unix_socket_directories": f'"{quoted}"',
            "unix_socket_permissions": "0700",
        }
        options = [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]
        command = launch_command(user, binaries / "postgres", "-D", self._folder.data, *options)
        log = self._folder.open_log(user)
        try:
            self._server = subprocess.Popen(  # noqa: S603 - our launcher and PostgreSQL's program
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=ENVIRONMENT,
                pass_fds=(lock,),
                start_new_session=True,  # Ctrl-C must not reach the server before the program has stopped its own work
            )
        finally:
            os.close(log)
        if needs_watcher():
            watch = watch_command(self._server.pid, self._folder.pidfile)
            silent = subprocess.DEVNULL
            self._watcher = subprocess.Popen(  # noqa: S603 - our own script
                watch, stdin=silent, stdout=silent, stderr=silent, env=ENVIRONMENT, start_new_session=True
            )
        self._pid = self._server.pid
        self._dsn = dsn_of(socket_folder)

    def _await_ready(self, socket_folder: Path) -> None:
        assert self._server is not None, "a server was spawned"
        deadline = time.monotonic() + self._timeout_s
        wait_s = POLL_S_MIN
        while True:
            # Check the process before the socket. Any server that then responds is this one, because it has the lock.
            exit_status = self._server.poll()
            result = probe_server(socket_folder)
            if exit_status is not None:
                raise EmbeddedError(f"PostgreSQL in {self._folder.path} exited at startup:{self._folder.log_tail()}")
            if result.state is State.READY:
                return
            if result.state is State.REFUSED:
                raise EmbeddedError(
                    f"The PostgreSQL in {self._folder.path} refuses database {DATABASE}: {result.text}."
                )
            if time.monotonic() > deadline:
                late = f"PostgreSQL in {self._folder.path} was not ready within {self._timeout_s:g} s:"
                raise EmbeddedError(late + self._folder.log_tail())
            time.sleep(wait_s)
            wait_s = min(wait_s * 2, POLL_S_MAX)


def _shut_down(server: subprocess.Popen[bytes]) -> None:
    # In a forked copy of the program this does nothing, because Popen finds that the server is not its child.
    for signal_number, wait_s in (
        (signal.SIGINT, STOP_S_MAX),
        (signal.SIGQUIT, QUIT_S_MAX),
    ):  # fast, then immediate shutdown
        server.send_signal(signal_number)
        try:
            server.wait(wait_s)
            return
        except subprocess.TimeoutExpired:
            continue
    server.kill()  # its children exit when it is gone, and hold the lock until then
    server.wait()
