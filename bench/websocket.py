"""The minimum of WebSocket framing that a benchmark client needs: unfragmented text frames only.

Frames are sent with an all-zero mask, which leaves the payload unchanged. Nothing is validated, because the other end
is always a server that the benchmark started.
"""

import base64
import os
import struct
from typing import Final

TEXT: Final = 1
CLOSE: Final = 8
LENGTH_16_BIT: Final = 126
LENGTH_64_BIT: Final = 127


def request(host: str, path: str, *, subprotocol: str | None = None) -> bytes:
    """Returns the HTTP upgrade request that opens a WebSocket."""
    key = base64.b64encode(os.urandom(16)).decode()
    extra = "" if subprotocol is None else f"Sec-WebSocket-Protocol: {subprotocol}\r\n"
    return (
        f"GET {path} HTTP/1.1\r\nHost: {host}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        f"Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n{extra}\r\n"
    ).encode()


def frame(text: bytes) -> bytes:
    """Encodes a payload as a text frame."""
    size = len(text)
    if size < LENGTH_16_BIT:
        header = struct.pack("!BB4x", 0x81, 0x80 | size)
    elif size < 65_536:
        header = struct.pack("!BBH4x", 0x81, 0x80 | LENGTH_16_BIT, size)
    else:
        header = struct.pack("!BBQ4x", 0x81, 0x80 | LENGTH_64_BIT, size)
    return header + text


def parse_frame(data: bytes) -> tuple[int, bytes, bytes] | None:
    """Returns the first frame's opcode and payload and the remaining bytes, or None if the frame is incomplete."""
    if len(data) < 2:
        return None
    size, offset = data[1], 2
    if size == LENGTH_16_BIT:
        size, offset = int.from_bytes(data[2:4]), 4
    elif size == LENGTH_64_BIT:
        size, offset = int.from_bytes(data[2:10]), 10
    if len(data) < offset + size:
        return None
    return data[0] & 0x0F, data[offset : offset + size], data[offset + size :]
