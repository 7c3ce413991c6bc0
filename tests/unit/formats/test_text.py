"""Bounded capture and cleaning of command output."""

import pytest

from rota.formats.text import HeadTailBuffer, lines_of


def filled(data, *, chunk_bytes, head_bytes=4, tail_bytes=6):
    buffer = HeadTailBuffer(head_bytes=head_bytes, tail_bytes=tail_bytes)
    for start in range(0, len(data), chunk_bytes):
        buffer.write(data[start : start + chunk_bytes])
    return buffer


@pytest.mark.parametrize("chunk_bytes", [1, 3, 100])
@pytest.mark.parametrize("length", [0, 3, 4, 5, 7, 10])
def test_a_stream_that_fits_is_kept_whole(length, chunk_bytes):
    data = b"0123456789"[:length]
    buffer = filled(data, chunk_bytes=chunk_bytes)
    assert (buffer.joined(), buffer.omitted, buffer.count) == (data, 0, length)
    assert (buffer.head, buffer.tail) == (data[:4], data[-6:])


@pytest.mark.parametrize("chunk_bytes", [1, 3, 100])
def test_the_middle_of_a_longer_stream_is_only_counted(chunk_bytes):
    buffer = filled(b"head" + b"-" * 50 + b"ending", chunk_bytes=chunk_bytes)
    assert (buffer.head, buffer.tail, buffer.omitted, buffer.count) == (b"head", b"ending", 50, 60)
    assert buffer.joined().decode() == "head\n[… 50 bytes cut …]\nending"


def test_the_head_or_the_tail_may_be_empty():
    assert filled(b"0123456789", chunk_bytes=3, head_bytes=0).head == b""
    assert filled(b"0123456789", chunk_bytes=3, tail_bytes=0).tail == b""


def test_lines_lose_their_escapes_and_blank_lines_are_dropped():
    assert lines_of(b"\x1b[1mbold\x1b[0m \x07\n\n  \nx") == ["bold", "x"]
