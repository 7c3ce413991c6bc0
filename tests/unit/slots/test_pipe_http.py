"""The HTTP subset of pipes: bodies are parsed however they are split, and malformed input is rejected."""

from collections.abc import Sequence
from http import HTTPStatus

import h11
import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.slots.pipe_http import (
    CHUNK_END,
    HEAD_BYTES_MAX,
    LAST_CHUNK,
    LINE_BYTES_MAX,
    TRAILER_BYTES_MAX,
    BadMessage,
    Body,
    RequestReader,
    ResponseReader,
    response_head,
    size_line,
)

CHUNKS = st.lists(st.binary(min_size=1, max_size=40), max_size=6)
SPLITS = st.lists(st.integers(1, 30), max_size=40)


def split(data: bytes, sizes: Sequence[int]) -> list[bytes]:
    """Splits the data into pieces of the given sizes, plus the remainder."""
    pieces, at = [], 0
    for size in sizes:
        pieces.append(data[at : at + size])
        at += size
    return [piece for piece in [*pieces, data[at:]] if piece]


def read(body: Body, pieces: Sequence[bytes]) -> bytes:
    return b"".join(bytes(part) for piece in pieces for part in body.feed(memoryview(piece)))


def ours(chunks: Sequence[bytes]) -> bytes:
    return b"".join(size_line(len(chunk)) + chunk + CHUNK_END for chunk in chunks) + LAST_CHUNK


def theirs(chunks: Sequence[bytes]) -> bytes:
    """Encodes the chunks with h11, as a reference."""
    connection = h11.Connection(h11.CLIENT)
    headers = [("Host", "x"), ("Transfer-Encoding", "chunked")]
    connection.send(h11.Request(method="PUT", target="/", headers=headers))
    sent = b"".join(connection.send(h11.Data(data=chunk)) or b"" for chunk in chunks)
    return sent + (connection.send(h11.EndOfMessage()) or b"")


@given(CHUNKS, SPLITS)
def test_chunks_are_parsed_however_they_are_split(chunks: list[bytes], sizes: list[int]) -> None:
    assert ours(chunks) == theirs(chunks)
    body = Body(None)
    assert read(body, split(theirs(chunks) + b"what follows", sizes)) == b"".join(chunks)
    assert (body.ended, body.count) == (True, len(b"".join(chunks)))


@given(CHUNKS, st.data())
def test_a_truncated_body_never_looks_complete(chunks: list[bytes], data: st.DataObject) -> None:
    whole = ours(chunks)
    part = whole[: data.draw(st.integers(0, len(whole) - 1))]
    body = Body(None)
    assert b"".join(chunks).startswith(read(body, [part] if part else []))
    assert not body.ended


@given(st.binary(max_size=60), SPLITS)
def test_content_length_is_respected_exactly(data: bytes, sizes: list[int]) -> None:
    body = Body(len(data))
    assert read(body, split(data + b"what follows", sizes)) == data
    assert body.ended
    short = Body(len(data) + 1)
    assert read(short, split(data, sizes)) == data
    assert not short.ended


def test_body_chunks_are_views_of_the_input_buffer() -> None:
    data = bytearray(ours([b"abc"]))
    (piece,) = Body(None).feed(memoryview(data))
    data[3:6] = b"xyz"
    assert bytes(piece) == b"xyz"


@pytest.mark.parametrize(
    "raw",
    [b"3\r\nabc\r\n0\r\n\r\n", b"3;name=value\r\nabc\r\n0\r\n\r\n", b"0003 \r\nabc\r\n00\r\nSum: 1\r\nMore: 2\r\n\r\n"],
)
def test_extensions_padding_and_trailers_are_accepted(raw: bytes) -> None:
    for pieces in ([raw], [raw[at : at + 1] for at in range(len(raw))]):
        body = Body(None)
        assert read(body, pieces) == b"abc"
        assert body.ended


@pytest.mark.parametrize(
    ("raw", "why"),
    [
        (b"\r\nabc", "has no valid size"),
        (b"3\nabc\r\n", "has no valid size"),
        (b"-3\r\nabc", "has no valid size"),
        (b"0x3\r\nabc", "has no valid size"),
        (b"g\r\nabc", "has no valid size"),
        (b"f" * 16 + b"\r\nabc", "has no valid size"),
        (b"3\r\nabcd\r\n", "longer than its declared size"),
        (b"3\r\nabc\n0\r\n\r\n", "longer than its declared size"),
        (b"3;" + b"x" * LINE_BYTES_MAX, "too long"),
        (b"0\r\n" + b"Name: value\r\n" * (TRAILER_BYTES_MAX // 13 + 1), "trailer is too long"),
    ],
)
def test_malformed_chunks_are_rejected(raw: bytes, why: str) -> None:
    for pieces in ([raw], [raw[at : at + 1] for at in range(len(raw))]):
        with pytest.raises(BadMessage, match=why):
            read(Body(None), pieces)


@given(SPLITS)
def test_a_request_head_is_parsed_however_it_is_split(sizes: list[int]) -> None:
    raw = ResponseReader().request("PUT", "[::1]:80", "/pipe/abc", chunked=True)
    reader = RequestReader()
    heads = [reader.feed(piece) for piece in split(raw, sizes)]
    assert all(head is None for head in heads[:-1])
    assert heads[-1] is not None
    assert (heads[-1].method, heads[-1].target, heads[-1].body.length, heads[-1].rest) == (
        "PUT",
        "/pipe/abc",
        None,
        b"",
    )


def test_request_headers_determine_the_body_framing() -> None:
    def head(more: str) -> tuple[int | None, bool, bool, bool, bytes]:
        request = RequestReader().feed(f"PUT /a HTTP/1.1\r\nHost: x\r\n{more}\r\nbody".encode())
        assert request is not None
        return request.body.length, request.body.ended, request.expects_continue, request.ranged, request.rest

    assert head("") == (0, True, False, False, b"body")
    assert head("Content-Length: 4\r\n") == (4, False, False, False, b"body")
    assert head("Transfer-Encoding: chunked\r\nExpect: 100-Continue\r\n") == (None, False, True, False, b"body")
    assert head("Range: bytes=0-3\r\n") == (0, True, False, True, b"body")
    assert head("Content-Range: bytes 0-3/9\r\n") == (0, True, False, True, b"body")


@pytest.mark.parametrize(
    "raw",
    [
        b"\0\1\r\n\r\n",
        b"GET /a HTTP/1.0\r\n\r\n",
        b"GET /a HTTP/1.1\r\n\r\n",
        b"GET /a HTTP/1.1\r\nHost: x\r\nContent-Length: -5\r\n\r\n",
        b"PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\n",
        b"PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n",
        b"PUT /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip, chunked\r\n\r\n",
        b"GET /" + b"a" * HEAD_BYTES_MAX,
    ],
)
def test_a_malformed_head_is_rejected(raw: bytes) -> None:
    with pytest.raises(BadMessage):
        RequestReader().feed(raw)


def test_a_response_head_is_parsed_after_100_continue() -> None:
    reader = ResponseReader()
    reader.request("GET", "x", "/a", chunked=False)
    assert reader.feed(b"HTTP/1.1 100 Continue\r\n\r\n") is None
    response = reader.feed(response_head(HTTPStatus.OK, [("Transfer-Encoding", "chunked")]) + b"1\r\na\r\n")
    assert response is not None
    assert response.body is not None
    assert (response.status, response.body.length, response.rest) == (200, None, b"1\r\na\r\n")


def test_a_response_without_framing_has_no_usable_body() -> None:
    reader = ResponseReader()
    reader.request("GET", "x", "/a", chunked=False)
    response = reader.feed(response_head(HTTPStatus.OK) + b"bytes")
    assert response is not None
    assert response.body is None
