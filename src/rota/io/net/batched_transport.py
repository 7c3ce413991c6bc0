"""A transport wrapper that batches the writes and the read pauses of one event loop iteration.

WebSocket libraries write each frame separately, and every write wakes the peer, so two related frames cost it two loop
iterations. Some libraries also pause and resume reading around every frame. Both waste system calls. The wrapper is
safe with any protocol: bytes stay in order and are flushed before a close.
"""

import asyncio
from typing import Any, Final

FLUSH_BYTES: Final = 64 * 1024
"""A batch of this size is written immediately, so that the transport's flow control can take effect."""


class BatchedTransport:
    """Wraps a transport. Pass the wrapper to the protocol in its place.

    Args:
        transport: The wrapped transport. Attributes that are not defined here are delegated to it.
    """

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._pieces: list[bytes] = []
        self._bytes = 0
        self._reading = True
        self._wants_to_read = True
        self._scheduled = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def write(self, data: bytes) -> None:
        """Buffers bytes until the end of this loop iteration."""
        self._pieces.append(data)
        self._bytes += len(data)
        if self._bytes >= FLUSH_BYTES:
            self._flush()
        else:
            self._schedule()

    def writelines(self, pieces: list[bytes]) -> None:
        """Buffers several pieces."""
        self.write(b"".join(pieces))

    def pause_reading(self) -> None:
        """Pauses reading, unless it is resumed in the same loop iteration."""
        self._wants_to_read = False
        self._schedule()

    def resume_reading(self) -> None:
        """Resumes reading."""
        self._wants_to_read = True
        self._schedule()

    def get_write_buffer_size(self) -> int:
        """Returns the number of bytes not yet passed to the kernel."""
        return self._transport.get_write_buffer_size() + self._bytes

    def write_eof(self) -> None:
        """Flushes the buffer and closes the write side."""
        self._flush()
        self._transport.write_eof()

    def close(self) -> None:
        """Flushes the buffer and closes the transport."""
        self._flush()
        self._transport.close()

    def _schedule(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._apply)

    def _apply(self) -> None:
        self._scheduled = False
        self._flush()
        if self._reading != self._wants_to_read and not self._transport.is_closing():
            self._reading = self._wants_to_read
            (self._transport.resume_reading if self._reading else self._transport.pause_reading)()

    def _flush(self) -> None:
        pieces, self._pieces, self._bytes = self._pieces, [], 0
        if pieces:
            self._transport.write(pieces[0] if len(pieces) == 1 else b"".join(pieces))
