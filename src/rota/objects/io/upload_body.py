"""The body of an upload, whose progress can be observed until the store has received its last byte."""

import asyncio
import contextlib
from collections.abc import AsyncIterable, Callable

from aiohttp.abc import AbstractStreamWriter
from aiohttp.payload import Payload

from rota.io.native import files


class UploadBody(Payload):
    """A request body for aiohttp.

    Args:
        chunks: Returns the content from its start. aiohttp sends it again if a reused connection turns out to be dead.
        size: The length of the content.
        on_bytes: Receives the number of bytes that have been sent so far.

    Attributes:
        sent: That number.
        callback_error: What `on_bytes` raised, which aiohttp reports as a broken connection.
    """

    _autoclose = True

    def __init__(
        self, chunks: Callable[[], AsyncIterable[bytes]], size: int, on_bytes: Callable[[int], object] | None = None
    ) -> None:
        super().__init__(chunks)
        self._chunks = chunks
        self._size = size
        self._on_bytes = on_bytes
        self._transport: asyncio.Transport | None = None
        self.sent = 0
        self.callback_error: Exception | None = None

    async def write(self, writer: AbstractStreamWriter) -> None:
        """Sends the content."""
        self._transport, self.sent = getattr(writer, "transport", None), 0
        async for chunk in self._chunks():
            self.sent += len(chunk)
            await writer.write(chunk)
            if self._on_bytes is not None:
                try:
                    self._on_bytes(self.sent)
                except Exception as error:
                    self.callback_error = error
                    raise

    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        """Raises `TypeError`, as aiohttp expects of a stream."""
        raise TypeError("An upload cannot be decoded.")

    def progress(self) -> object:
        """Returns a value that changes while the upload advances.

        The kernel buffers megabytes, which a slow link takes minutes to carry. On Linux, the value includes how much of
        that buffer is left.
        """
        unsent = b""
        if self._transport is not None and not self._transport.is_closing():
            with contextlib.suppress(OSError, ValueError, AttributeError):
                unsent = files.unsent(self._transport.get_extra_info("socket").fileno())
        return self.sent, unsent
