"""Length-prefixed MessagePack, the format of the messages between a Rota process and its own children.

A frame is a 4-byte big-endian length followed by a MessagePack body of that length.
"""

import struct
from typing import Final

import msgspec

HEADER: Final = struct.Struct(">I")


_encoder: Final = msgspec.msgpack.Encoder()


def encode_frame(message: msgspec.Struct) -> bytes:
    """Returns the frame that carries a message."""
    body = _encoder.encode(message)
    return HEADER.pack(len(body)) + body


class FrameDecoder[MessageT]:
    """Splits a byte stream into messages, and buffers an incomplete frame until the rest arrives.

    Args:
        decoder: Decodes the body of one frame.
        bytes_max: The size of the largest body that is accepted.
    """

    def __init__(self, decoder: msgspec.msgpack.Decoder[MessageT], *, bytes_max: int) -> None:
        self._decoder = decoder
        self._bytes_max = bytes_max
        self._buffer = bytearray()

    def feed(self, data: bytes) -> list[MessageT]:
        """Consumes the next bytes of the stream and returns the messages that they complete.

        Raises:
            ValueError: A frame is too large or holds no valid message. The rest of the stream cannot be read.
        """
        try:
            # A read nearly always returns exactly one frame, which is decoded without a copy.
            length = len(data) - HEADER.size
            if not self._buffer and 0 < length <= self._bytes_max and HEADER.unpack_from(data)[0] == length:
                return [self._decoder.decode(memoryview(data)[HEADER.size :])]
            self._buffer += data
            return self._decode_buffered()
        except msgspec.MsgspecError as error:
            raise ValueError(f"a message that this version does not know: {error}") from None

    def _decode_buffered(self) -> list[MessageT]:
        messages: list[MessageT] = []
        while len(self._buffer) >= HEADER.size:
            (length,) = HEADER.unpack_from(self._buffer)
            if length > self._bytes_max:
                raise ValueError(f"a frame of {length} bytes; at most {self._bytes_max} are allowed")
            end = HEADER.size + length
            if len(self._buffer) < end:
                break
            body = self._buffer[HEADER.size : end]
            del self._buffer[:end]
            messages.append(self._decoder.decode(body))
        return messages
