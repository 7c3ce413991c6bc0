"""Creates the data directory of an embedded PostgreSQL with initdb.

It starts no server that accepts connections, and never changes existing data. `data` appears by one atomic rename,
complete with the role and the database `rota`. A crash before that leaves a `data.new`, which the next attempt
discards.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rota.errors import EmbeddedError
from rota.io.postgres.embedded.binaries import (
    ENVIRONMENT,
    MAJOR_MIN,
    ServerUser,
    binaries_of,
    find_binaries,
    how_to_install,
    launch_command,
    major_of,
)
from rota.io.postgres.embedded.folder import Folder, tail
from rota.io.postgres.embedded.probe import DATABASE, ROLE

INITDB_S_MAX = 120.0  # 0.3 s on a laptop; a slow disk that honours fsync may need a hundred times that


def make_data(folder: Folder, *, binaries: Path, user: ServerUser, lock: int, fsync: bool) -> None:
    """Creates `data`, which must not exist yet. The caller holds the lock.

    Args:
        folder: The server's folder.
        binaries: The folder of PostgreSQL's programs.
        user: The user that runs them, and that becomes the folder's owner.
        lock: The lock's descriptor. The programs inherit it, in case this process is killed before they exit.
        fsync: Whether the data must survive a power cut.

    Raises:
        EmbeddedError: PostgreSQL could not create the data. Nothing is left behind.
    """
    new = folder.new_data
    initdb = (binaries / "initdb", "--pgdata", new, "--username", ROLE, "--encoding=UTF8", "--locale=C")
    options = ("--auth-local=trust", "--auth-host=reject", "--no-instructions", *(() if fsync else ("--no-sync",)))
    # Single-user mode creates the database before the rename, so `data` never exists without it.
    single = (
        binaries / "postgres",
        "--single",
        "-D",
        new,
        "-c",
        "exit_on_error=on",
        "-c",
        f"fsync={fsync}",
        "postgres",
    )
    folder.give_to(user)
    with _renamed_when_complete(folder, fsync=fsync):
        _run(launch_command(user, *initdb, *options), folder=folder, lock=lock, stdin="")
        _run(launch_command(user, *single), folder=folder, lock=lock, stdin=f"CREATE DATABASE {DATABASE}\n")


def binaries_for(folder: Folder, *, explicit: Path | None) -> Path:
    """Chooses the programs for a folder. PostgreSQL only reads data of its own major version.

    Args:
        folder: The server's folder, with or without data.
        explicit: The only programs to consider.

    Raises:
        EmbeddedError: No programs match the data. The message says what to install.
    """
    data = folder.major()
    if data is None:
        return find_binaries(explicit)
    if data < MAJOR_MIN:
        raise EmbeddedError(
            f"{folder.path} has data of PostgreSQL {data}, and Rota needs {MAJOR_MIN} or later: "
            "upgrade the data with pg_upgrade, or choose another folder."
        )
    if explicit is None:
        if found := binaries_of(data):
            return found
        raise EmbeddedError(
            f"{folder.path} has data of PostgreSQL {data}, which is not on this machine: {how_to_install(data)}. "
            "To start without this data, choose another folder."
        )
    binaries = find_binaries(explicit)
    if (programs := major_of(binaries)) == data:
        return binaries
    example = f" (such as {found})" if (found := binaries_of(data)) else ""
    raise EmbeddedError(
        f"{folder.path} has data of PostgreSQL {data}, which PostgreSQL {programs} (in {binaries}) cannot read. "
        f"Use the programs of PostgreSQL {data}{example}, save the data with their pg_dump, or choose another folder."
    )


@contextmanager
def _renamed_when_complete(folder: Folder, *, fsync: bool) -> Iterator[None]:
    shutil.rmtree(folder.new_data, ignore_errors=True)
    try:
        yield
        folder.new_data.rename(folder.data)
    except BaseException:
        shutil.rmtree(folder.new_data, ignore_errors=True)
        raise
    if not fsync:
        return
    descriptor = os.open(folder.path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)  # the rename must be durable before the server acknowledges a commit
    finally:
        os.close(descriptor)


def _run(command: list[str], *, folder: Folder, lock: int, stdin: str) -> None:
    try:
        process = subprocess.run(  # noqa: S603 - our launcher and PostgreSQL's programs
            command,
            input=stdin.encode(),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=ENVIRONMENT,
            timeout=INITDB_S_MAX,
            pass_fds=(lock,),
            start_new_session=True,  # Ctrl-C reaches only this process; the launcher ties the program to it
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise EmbeddedError(
            f"PostgreSQL did not create its data in {folder.path} within {INITDB_S_MAX:.0f} s."
        ) from error
    if process.returncode != 0:
        raise EmbeddedError(f"PostgreSQL could not create its data in {folder.path}:{tail(process.stdout)}")
