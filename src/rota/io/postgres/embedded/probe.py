"""Checks whether a PostgreSQL server on a Unix socket accepts connections, by connecting to it.

It implements just enough of protocol 3.0 to log in without a password, as role `rota` to database `rota`, and
disconnect. That proves more than an open socket or a pid file: the role and the database exist, and the server is
neither recovering nor shutting down.
"""

import socket
import struct
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

ROLE = "rota"
DATABASE = "rota"
PORT = 5432  # only part of the socket's name: nothing listens on a network
RESPONSE_TIMEOUT_S = 2.0  # a server that accepts a connection and then stays silent for this long counts as unavailable
MESSAGE_BYTES_MAX = 65_536  # server messages before the first query are a few hundred bytes

_PROTOCOL_VERSION = 3 << 16
_CANNOT_CONNECT_NOW = "57P03"
_TOO_MANY_CONNECTIONS = "53300"


class State(StrEnum):
    """How a server responds to a new connection."""

    READY = "ready"
    STARTING = "starting"  # or stopping: the server uses one code for both
    UNAVAILABLE = "unavailable"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The server's state, and its error message if it refused the connection."""

    state: State
    text: str = ""


def socket_file(folder: Path, *, port: int = PORT) -> Path:
    """Returns the path of the socket that a server creates in this folder."""
    return folder / f".s.PGSQL.{port}"


def startup_message() -> bytes:
    """Encodes the first message of a connection."""
    body = struct.pack("!I", _PROTOCOL_VERSION)
    body += f"user\0{ROLE}\0database\0{DATABASE}\0application_name\0rota\0\0".encode()
    return struct.pack("!I", len(body) + 4) + body


def interpret_message(kind: bytes, body: bytes) -> ProbeResult | None:
    """Interprets one message from the server, and returns None if another message must be read first.

    Args:
        kind: The message type, one byte.
        body: The bytes that follow the length.
    """
    if kind == b"Z":
        return ProbeResult(State.READY)
    if kind == b"R" and body != b"\0\0\0\0":
        return ProbeResult(State.REFUSED, "the server asks for a password")
    if kind != b"E":
        return None
    fields = {part[:1]: part[1:].decode("utf-8", "replace") for part in body.split(b"\0") if part}
    code = fields.get(b"C", "")
    if code == _CANNOT_CONNECT_NOW:
        return ProbeResult(State.STARTING, fields.get(b"M", ""))
    if code == _TOO_MANY_CONNECTIONS:  # it is serving other clients, so it is up
        return ProbeResult(State.READY)
    return ProbeResult(State.REFUSED, fields.get(b"M", code))


def probe_server(folder: Path, *, port: int = PORT) -> ProbeResult:
    """Connects to the server whose socket is in this folder, and returns its state.

    It waits up to `RESPONSE_TIMEOUT_S` for each message. A missing server gives `State.UNAVAILABLE`.

    Args:
        folder: The socket folder.
        port: The number in the socket's name.
    """
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(RESPONSE_TIMEOUT_S)
            connection.connect(bytes(socket_file(folder, port=port)))
            connection.sendall(startup_message())
            while True:
                kind, length = struct.unpack("!cI", _read(connection, 5))
                if not 4 <= length <= MESSAGE_BYTES_MAX:
                    return ProbeResult(State.REFUSED, "what listens there is not PostgreSQL")
                result = interpret_message(kind, _read(connection, length - 4))
                if result is not None:
                    if result.state is State.READY:
                        connection.sendall(b"X\0\0\0\4")  # Terminate, so that the server logs no broken connection
                    return result
    except OSError:
        return ProbeResult(State.UNAVAILABLE)


def _read(connection: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        part = connection.recv(count - len(data))
        if not part:
            raise ConnectionResetError("the server closed the connection")
        data += part
    return data
