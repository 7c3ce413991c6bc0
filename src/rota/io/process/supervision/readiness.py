"""The pipe on which a supervised child reports to its supervisor."""

import asyncio
import os
from typing import Final

PIPE_BYTES: Final = 64 * 1024
"""The capacity of a pipe. A read of this size never splits a report."""


class Readiness:
    """A pipe on which a child reports that it has started, and then each change of its status.

    Attributes:
        child_end: The file descriptor that the child writes to.
    """

    def __init__(self) -> None:
        self.parent_end, self.child_end = os.pipe()
        os.set_blocking(self.parent_end, False)

    async def read(self) -> list[str]:
        """Waits for the child's next reports. Returns none if the child has closed the pipe."""
        if self.child_end >= 0:
            os.close(self.child_end)
            self.child_end = -1
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self.parent_end, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(self.parent_end)
        return os.read(self.parent_end, PIPE_BYTES).decode(errors="replace").splitlines()

    def close(self) -> None:
        """Closes both ends of the pipe."""
        for end in (self.parent_end, self.child_end):
            if end >= 0:
                os.close(end)
