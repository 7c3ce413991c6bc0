"""Hashes and checks passwords with Argon2id, in threads, a few at a time."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from typing import Final

import argon2

from rota.console.accounts.credentials import normal_password
from rota.console.accounts.errors import AccountError
from rota.io.loop_local import LoopLocal

CONCURRENCY: Final = 2
"""A hash takes 64 MiB of memory and a tenth of a second, so a flood of logins must not run many at once."""
WAITING_MAX: Final = 64
"""More logins than this would wait for many seconds, so they are refused."""

_ARGON2: Final = argon2.PasswordHasher()


class Hasher:
    """Runs Argon2 without blocking the event loop. Get one from `hasher()`."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(CONCURRENCY, thread_name_prefix="rota-argon2")
        self._slots = asyncio.Semaphore(CONCURRENCY)
        self._users = 0

    async def hash(self, password: str) -> str:
        """Returns the hash to store for a password."""
        return await asyncio.wrap_future(self._threads.submit(_ARGON2.hash, _encoded(password)))

    async def verify(self, stored: str | None, password: str) -> bool:
        """Returns whether the password matches. Without a stored hash, it takes just as long to return False."""
        if stored is None:
            await self.hash(password)
            return False
        try:
            return await asyncio.wrap_future(self._threads.submit(_ARGON2.verify, stored, _encoded(password)))
        except argon2.exceptions.VerificationError, argon2.exceptions.InvalidHashError:
            return False

    @contextlib.asynccontextmanager
    async def slot(self) -> AsyncIterator[Hasher]:
        """Waits until one of the threads is free for the caller."""
        if self._users >= CONCURRENCY + WAITING_MAX:
            raise AccountError(
                "The server is busy with other logins. Try again in a moment.", status=HTTPStatus.TOO_MANY_REQUESTS
            )
        self._users += 1
        try:
            async with self._slots:
                yield self
        finally:
            self._users -= 1

    async def stop(self) -> None:
        """Ends the threads."""
        self._threads.shutdown(wait=False)


_HASHERS: Final = LoopLocal(Hasher)


def hasher() -> contextlib.AbstractAsyncContextManager[Hasher]:
    """Lends this event loop's hasher once it has a free thread. Raises `AccountError` if too many are waiting."""
    return _HASHERS.get().slot()


async def hash_password(password: str) -> str:
    """Returns the hash to store for a password."""
    async with hasher() as slot:
        return await slot.hash(password)


def is_outdated(stored: str) -> bool:
    """Returns whether a hash was made with other parameters than the current ones."""
    return _ARGON2.check_needs_rehash(stored)


def _encoded(password: str) -> bytes:
    return normal_password(password).encode(errors="surrogatepass")
