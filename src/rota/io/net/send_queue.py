"""The outgoing frames of one WebSocket, queued so that the sender never waits for a slow reader.

Frames are sent in order. The queue is bounded: a client that reads so slowly that it overflows loses its connection
instead of exhausting the server's memory.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final

OUTBOX_BYTES_MAX: Final = 8 * 1024 * 1024
"""The limit on one client's unsent bytes: tens of thousands of frames, enough for a burst of offers and receipts."""
FRAME_COST_BYTES: Final = 64
"""The overhead counted for each frame, so that the number of empty frames is bounded too."""
WRITE_TIMEOUT_S: Final = 20.0
"""If one write blocks for this long while more frames arrive, the peer is considered to have stopped reading."""


class SendQueue:
    """The frames waiting to be sent to one client.

    Args:
        send: Writes one frame, waiting while the connection's buffer is full.
        clock: A monotonic clock, in seconds.
        bytes_max: The limit on unsent bytes.
        try_write: Writes one frame if that is possible without waiting, and returns whether it did.
    """

    def __init__(
        self,
        send: Callable[[str], Awaitable[None]],
        clock: Callable[[], float],
        *,
        bytes_max: int = OUTBOX_BYTES_MAX,
        try_write: Callable[[str], bool] | None = None,
    ) -> None:
        self._try_write = try_write
        self._bytes_max = bytes_max
        self._send = send
        self._clock = clock
        self._frames: deque[str] = deque()
        self._bytes = 0
        self._wake = asyncio.Event()
        self._writer: asyncio.Task[None] | None = None
        self._write_started_at: float | None = None  # When the write in progress started.
        self._closed = False
        self.overflowed = False

    def put(self, frame: str) -> None:
        """Queues a frame. After an overflow or `close`, the frame is dropped."""
        if self._closed or self.overflowed:
            return
        if self._write_now(frame):
            return
        self._frames.append(frame)
        self._bytes += len(frame) + FRAME_COST_BYTES
        started_at = self._write_started_at
        if self._bytes > self._bytes_max or (started_at is not None and self._clock() - started_at > WRITE_TIMEOUT_S):
            self.overflowed = True
            self._frames.clear()
            if self._writer is not None:
                self._writer.cancel()  # It is blocked on the peer that does not read.
        self._wake.set()

    def _write_now(self, frame: str) -> bool:
        """Writes the queued frames and then this one without waiting. Returns `False` if it could not write all."""
        write = self._try_write
        if write is None or self._write_started_at is not None:
            return False
        while self._frames:
            if not write(self._frames[0]):
                return False
            self._bytes -= len(self._frames.popleft()) + FRAME_COST_BYTES
        return write(frame)

    def close(self) -> None:
        """Stops accepting frames. Those already queued are still sent."""
        self._closed = True
        self._wake.set()

    async def run(self) -> None:
        """Sends frames until the queue is closed and empty, or has overflowed."""
        self._writer = asyncio.current_task()
        try:
            await self._write()
        except asyncio.CancelledError:
            if not self.overflowed:
                raise
        finally:
            self._writer = None

    async def _write(self) -> None:
        while not self.overflowed:
            if not self._frames:
                if self._closed:
                    return
                self._wake.clear()
                await self._wake.wait()
                continue
            frame = self._frames.popleft()
            self._write_started_at = self._clock()
            await self._send(frame)
            self._write_started_at = None
            self._bytes -= len(frame) + FRAME_COST_BYTES
