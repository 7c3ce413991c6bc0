"""The subset of HTTP/1.1 that pipes use: one request per connection, and bodies with explicit framing. Pure.

h11 parses and writes the heads. Bodies can be gigabytes long, so they are parsed here without copying. See RFC 9112,
sections 6 and 7.
"""

import re
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from http import HTTPStatus
from typing import Final, NamedTuple

import h11

HEAD_BYTES_MAX: Final = 8 * 1024
"""The size limit for a head. Rota's own heads are about 200 bytes."""
LINE_BYTES_MAX: Final = 256
"""The length limit for a chunk-size line, including extensions, and for a trailer line."""
TRAILER_BYTES_MAX: Final = 8 * 1024
CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
"""The interim response to `Expect: 100-continue`."""
CHUNK_END: Final = b"\r\n"
LAST_CHUNK: Final = b"0\r\n\r\n"

_SIZE_LINE: Final = re.compile(rb"([0-9A-Fa-f]{1,15})[ \t]*(?:;[^\r\n]*)?\r\n")


class BadMessage(Exception):
    """The peer sent something that is not valid HTTP/1.1."""


class _Part(Enum):
    """The part of a body that the parser expects next."""

    SIZE = auto()
    DATA = auto()
    DATA_END = auto()
    TRAILER = auto()
    NOTHING = auto()


class Body:
    """An incremental parser for a message body.

    Attributes:
        length: The announced length; `None` for chunked encoding.
        count: The number of body bytes received so far.
    """

    def __init__(self, length: int | None) -> None:
        self.length = length
        self.count = 0
        self._left = length or 0
        """The bytes remaining in the current chunk, or in the whole body if it is not chunked."""
        self._line = bytearray()
        self._trailer_bytes = 0
        if length is None:
            self._next = _Part.SIZE
        else:
            self._next = _Part.DATA if length else _Part.NOTHING

    @property
    def ended(self) -> bool:
        """Whether the whole body has been received."""
        return self._next is _Part.NOTHING

    def feed(self, data: memoryview) -> Iterator[memoryview]:
        """Yields the body's bytes within `data`, without copying. Anything after the end of the body is ignored.

        Raises:
            BadMessage: The chunked encoding is malformed. The valid data before that point is yielded first.
        """
        while data and self._next is not _Part.NOTHING:
            if self._next is _Part.DATA:
                piece = data[: self._left]
                data = data[len(piece) :]
                self._consumed(len(piece))
                yield piece
            else:
                data = self._take_line(data)

    def _consumed(self, count: int) -> None:
        self.count += count
        self._left -= count
        if self._left == 0:
            self._next = _Part.DATA_END if self.length is None else _Part.NOTHING

    def _take_line(self, data: memoryview) -> memoryview:
        """Consumes framing bytes up to the end of the current line, and returns the rest."""
        room = LINE_BYTES_MAX - len(self._line)
        line_end = bytes(data[:room]).find(b"\n") + 1
        if not line_end and len(data) >= room:
            raise BadMessage("a line between its chunks is too long")
        self._line += data[: line_end or len(data)]
        if line_end:
            line = bytes(self._line)
            self._line.clear()
            self._next = self._after(line)
        return data[line_end:] if line_end else data[:0]

    def _after(self, line: bytes) -> _Part:
        if self._next is _Part.TRAILER:
            self._trailer_bytes += len(line)
            if self._trailer_bytes > TRAILER_BYTES_MAX:
                raise BadMessage("its trailer is too long")
            return _Part.NOTHING if line == CHUNK_END else _Part.TRAILER
        if self._next is _Part.DATA_END:
            if line != CHUNK_END:
                raise BadMessage("a chunk is longer than its declared size")
            return _Part.SIZE
        size = _SIZE_LINE.fullmatch(line)
        if size is None:
            raise BadMessage("a chunk has no valid size")
        self._left = int(size[1], 16)
        return _Part.DATA if self._left else _Part.TRAILER


def size_line(size: int) -> bytes:
    """Returns the line that precedes a chunk of `size` bytes (at least 1). `CHUNK_END` must follow the data."""
    return b"%x\r\n" % size


class Request(NamedTuple):
    """The head of a request.

    Attributes:
        method: The method, exactly as sent.
        target: The request target, exactly as sent.
        body: The parser for the body, which is empty if none was announced.
        expects_continue: Whether the peer waits for `CONTINUE` before it sends the body.
        ranged: Whether the request has a `Range` or `Content-Range` header.
        rest: The bytes received after the head: the start of the body.
    """

    method: str
    target: str
    body: Body
    expects_continue: bool
    ranged: bool
    rest: bytes


class Response(NamedTuple):
    """The head of a response.

    Attributes:
        status: The status code, from 200 to 999.
        body: The parser for the body. `None` if only the connection's close ends it, so truncation is undetectable.
        rest: The bytes received after the head: the start of the body.
    """

    status: int
    body: Body | None
    rest: bytes


class RequestReader:
    """Reads the head of a request."""

    def __init__(self) -> None:
        self._connection = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)

    def feed(self, data: bytes) -> Request | None:
        """Consumes received bytes. Returns the head once it is complete.

        Raises:
            BadMessage: The request is malformed.
        """
        event = _next_event(self._connection, data)
        if not isinstance(event, h11.Request):
            return None
        if event.http_version != b"1.1":
            raise BadMessage("it is not HTTP/1.1")
        headers = dict(event.headers)
        return Request(
            method=event.method.decode("ascii"),
            target=event.target.decode("latin-1"),
            body=_framing(headers) or Body(0),
            expects_continue=headers.get(b"expect", b"").lower() == b"100-continue",
            ranged=b"range" in headers or b"content-range" in headers,
            rest=self._connection.trailing_data[0],
        )


class ResponseReader:
    """Builds the head of a request, and parses the head of its response."""

    def __init__(self) -> None:
        self._connection = h11.Connection(h11.CLIENT, max_incomplete_event_size=HEAD_BYTES_MAX)

    def request(self, method: str, host: str, target: str, *, chunked: bool) -> bytes:
        """Returns the head of a request whose body is chunked or empty.

        `host` includes the port, and an IPv6 address must be in brackets.
        """
        headers = [("Host", host), ("Accept-Encoding", "identity"), ("Connection", "close")]
        if chunked:
            headers += [("Content-Type", "application/octet-stream"), ("Transfer-Encoding", "chunked")]
        head = self._connection.send(h11.Request(method=method, target=target, headers=headers))
        assert head is not None, "h11 returns bytes for a request"
        return head

    def feed(self, data: bytes) -> Response | None:
        """Consumes received bytes. Returns the head once it is complete.

        Raises:
            BadMessage: The response is malformed.
        """
        event = _next_event(self._connection, data)
        while isinstance(event, h11.InformationalResponse):
            event = _next_event(self._connection)
        if not isinstance(event, h11.Response):
            return None
        headers = dict(event.headers)
        return Response(event.status_code, _framing(headers), self._connection.trailing_data[0])


def response_head(status: HTTPStatus, headers: Iterable[tuple[str, str]] = ()) -> bytes:
    """Returns the head of a response after which the connection closes."""
    lines = [f"HTTP/1.1 {status.value} {status.phrase}", "Connection: close"]
    lines += [f"{name}: {value}" for name, value in headers]
    return "".join(f"{line}\r\n" for line in [*lines, ""]).encode("ascii")


def _next_event(connection: h11.Connection, data: bytes = b"") -> object:
    try:
        if data:
            connection.receive_data(data)
        return connection.next_event()
    except h11.RemoteProtocolError as error:
        raise BadMessage(str(error)) from None


def _framing(headers: dict[bytes, bytes]) -> Body | None:
    """Returns a parser for the body's framing, or `None` if it has none. h11 has rejected malformed headers."""
    length = headers.get(b"content-length")
    if b"transfer-encoding" in headers:
        if length is not None:
            raise BadMessage("its body has a length and chunks")
        return Body(None)
    return None if length is None else Body(int(length))
