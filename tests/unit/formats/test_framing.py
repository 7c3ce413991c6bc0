"""Length-prefixed messages, however the stream is cut into reads."""

import msgspec
import pytest

from rota.formats.framing import FrameDecoder, encode_frame


class Note(msgspec.Struct, array_like=True):
    text: bytes


def decoder(bytes_max=100):
    return FrameDecoder(msgspec.msgpack.Decoder(Note), bytes_max=bytes_max)


def test_a_frame_starts_with_the_big_endian_length_of_its_body():
    assert encode_frame(Note(b"hi")) == b"\x00\x00\x00\x05" + b"\x91\xc4\x02hi"


@pytest.mark.parametrize("read_bytes", [1, 3, 4, 8, 9, 100])
def test_messages_arrive_once_and_in_order(read_bytes):
    notes = [Note(b"a"), Note(b""), Note(b"three")]
    stream, frames = b"".join(map(encode_frame, notes)), decoder()
    reads = [stream[start : start + read_bytes] for start in range(0, len(stream), read_bytes)]
    assert [note for data in reads for note in frames.feed(data)] == notes


def test_the_rest_of_a_message_is_not_mistaken_for_a_frame():
    inner = encode_frame(Note(b"inner"))
    outer, frames = encode_frame(Note(inner)), decoder()
    assert frames.feed(outer.removesuffix(inner)) == []
    assert frames.feed(inner) == [Note(inner)]


@pytest.mark.parametrize("count", [1, 2])
def test_the_limit_is_the_largest_body_that_is_accepted(count):
    stream = encode_frame(Note(b"hi")) * count
    assert decoder(bytes_max=5).feed(stream) == [Note(b"hi")] * count
    with pytest.raises(ValueError, match="a frame of 5 bytes; at most 4"):
        decoder(bytes_max=4).feed(stream)


def test_a_large_frame_is_refused_before_its_body_is_buffered():
    with pytest.raises(ValueError, match="at most 100"):
        decoder().feed(b"\xff\xff\xff\xff")


@pytest.mark.parametrize(
    "frame",
    [b"\x00\x00\x00\x00", b"\x00\x00\x00\x01\x07", b"\x00\x00\x00\x01\xc1"],
    ids=["empty", "another type", "malformed"],
)
def test_a_body_that_is_no_message_is_an_error(frame):
    with pytest.raises(ValueError, match="a message that this version does not know"):
        decoder().feed(frame)
