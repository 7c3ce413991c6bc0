"""Creates the data of an embedded PostgreSQL once, and copies it for each test."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rota.errors import EmbeddedError
from rota.io.postgres.embedded.binaries import find_binaries, server_user
from rota.io.postgres.embedded.folder import Folder
from rota.io.postgres.embedded.initdb import _renamed_when_complete, make_data


def make_template(folder: Path, *, binaries: Path | None = None, fsync: bool = True) -> None:
    """Creates a server's data without starting it, for `clone_template` to copy.

    Args:
        folder: A new or empty folder.
        binaries: The folder of PostgreSQL's programs. By default `find_binaries` finds it.
        fsync: Set this to False only for data that may be lost.

    Raises:
        EmbeddedError: The folder is in use or not empty, or PostgreSQL could not create the data.
    """
    target = Folder.at(folder)
    with _locked_for_new_data(target) as lock:
        make_data(target, binaries=find_binaries(binaries), user=server_user(target.path), lock=lock, fsync=fsync)


def clone_template(template: Path, *, folder: Path) -> None:
    """Copies the data of a stopped server to a new folder, which is several times faster than initdb.

    The copy is for tests and experiments: it is not synced to disk, so a power cut soon afterwards may destroy it.

    Args:
        template: A folder created by `make_template`, or that of a stopped server.
        folder: A new or empty folder. An `EmbeddedPostgres` can then be started on it.

    Raises:
        EmbeddedError: The template is in use or has no data, or the folder is in use or not empty.
    """
    source, target = Folder.at(template), Folder.at(folder)
    if source.major() is None:
        raise EmbeddedError(f"{source.path} holds no PostgreSQL data to copy.")
    with _locked_for_new_data(target):
        source_lock = source.try_lock()
        if source_lock is None:
            raise EmbeddedError(f"{source.path} is held by {source.lock_holder()}: stop its server before copying it.")
        try:
            user = server_user(target.path)
            target.give_to(user)
            with _renamed_when_complete(target, fsync=False):
                _copy(source.data, to=target.new_data)
                user.own_tree(target.new_data)
        finally:
            os.close(source_lock)


@contextmanager
def _locked_for_new_data(target: Folder) -> Iterator[int]:
    try:
        target.prepare()
        lock = target.try_lock()
        if lock is None:
            raise EmbeddedError(f"{target.path} is held by {target.lock_holder()}.")
        try:
            if target.major() is not None:
                raise EmbeddedError(f"{target.path} has PostgreSQL data already.")
            yield lock
        finally:
            os.close(lock)
    except OSError as error:
        raise EmbeddedError(f"{target.path} cannot hold a PostgreSQL: {error.strerror or error}.") from error


def _copy(source: Path, *, to: Path) -> None:
    try:
        shutil.copytree(source, to, symlinks=True)
    except shutil.Error as error:  # it may list a thousand files, and the first reason is enough
        reason = error.args[0][0][2]
        raise EmbeddedError(f"{source} cannot be copied: {reason}.") from error
