"""Deletes any number of rows in chunks, whose size follows the time that they take.

No fixed size suits all rows: one may have a few bytes, and another a megabyte or thousands of dependent rows. A chunk
that reaches the statement timeout deletes nothing, and would do so again in every round.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import asyncpg

from rota.errors import DatabaseAway, DatabaseError
from rota.io.clock import lease_clock

AIM_S: Final = 2.0
"""How long a chunk should take at most. It is well below the timeout of those who wait for its locks."""
FIRST_SIZE: Final = 200
"""The size of the first chunk. Only a timeout makes one smaller, because a statement can be slow whatever its size."""
SIZE_MAX: Final = 5000
"""The default size of the largest chunk. That many small rows take some tens of milliseconds."""
GROWTH: Final = 5
"""The factor by which the size grows at most, and by which it shrinks after a timeout."""


def next_size(size: int, *, took_s: float, size_max: int) -> int:
    """Returns the size of the chunk that follows a full one."""
    fitting = size * AIM_S / max(took_s, AIM_S / GROWTH)
    smallest = min(size, FIRST_SIZE)
    return min(max(round(fitting), smallest), size_max)


class Chunks:
    """The chunks of one kind of row in one round. A statement takes a limit, and returns how many rows it deleted.

    Args:
        size_max: The size of the largest chunk.
        is_late: Returns whether the round should end. It is called only after a full chunk, so each round advances.
    """

    def __init__(self, *, size_max: int = SIZE_MAX, is_late: Callable[[], bool] = lambda: False) -> None:
        self._size = min(FIRST_SIZE, size_max)
        self._size_max = size_max
        self._is_late = is_late

    async def delete(self, statement: Callable[[int], Awaitable[int]]) -> bool:
        """Repeats a statement until its chunk is not full, and returns True. Returns False if it is late before that.

        Raises:
            DatabaseAway: The database is unavailable.
            DatabaseError: The statement fails, or times out although a smaller chunk cannot help.
        """
        while True:
            began = lease_clock()
            try:
                removed = await statement(self._size)
            except DatabaseAway as error:
                self._shrink_or_raise(error)
                continue
            if removed < self._size:
                return True
            self._resize(began)
            if self._is_late():
                return False

    def delete_sync(self, statement: Callable[[int], int]) -> bool:
        """Like `delete`, for a statement that blocks."""
        while True:
            began = lease_clock()
            try:
                removed = statement(self._size)
            except DatabaseAway as error:
                self._shrink_or_raise(error)
                continue
            if removed < self._size:
                return True
            self._resize(began)
            if self._is_late():
                return False

    def _resize(self, began: float) -> None:
        self._size = next_size(self._size, took_s=lease_clock() - began, size_max=self._size_max)

    def _shrink_or_raise(self, error: DatabaseAway) -> None:
        match error.__cause__:
            case asyncpg.QueryCanceledError() if self._size > 1:
                self._size = max(1, self._size // GROWTH)
            case asyncpg.QueryCanceledError() | asyncpg.LockNotAvailableError() as timeout:
                raise DatabaseError(
                    f"Deleting expired rows timed out: {timeout}. Check the database's load and its long transactions."
                ) from timeout
            case _:
                raise error
