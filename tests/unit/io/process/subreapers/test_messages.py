"""Framing of the messages to and from a subreaper."""

import pytest

from rota.io.process.subreapers.messages import (
    FRAME_BYTES_MAX,
    CommandExited,
    Frames,
    Message,
    Outputs,
    Ready,
    RunCommand,
    StopCommand,
    frame,
)

ALL: list[Message] = [
    RunCommand(("a", "b"), {"X": "y"}, "/tmp", 3),
    StopCommand(now=True),
    Ready(7),
    Outputs(b"a", b""),
    CommandExited(9, 5),
    CommandExited(None, 0, "no"),
    CommandExited(0, 0, None, b"\x00out", b"err\n"),
]


@pytest.mark.parametrize("size", [1, 3, 1000])
def test_messages_round_trip_in_chunks_of_any_size(size: int) -> None:
    data = b"".join(frame(message) for message in ALL)
    frames = Frames()
    found = [message for at in range(0, len(data), size) for message in frames.feed(data[at : at + size])]
    assert found == ALL


def test_a_complete_frame_is_decoded_at_once_even_after_a_split_one() -> None:
    frames = Frames()
    for message in ALL:
        assert frames.feed(frame(message)) == [message]
    assert frames.feed(frame(ALL[0])[:-1]) == []
    assert frames.feed(frame(ALL[0])[-1:] + frame(ALL[1])) == [ALL[0], ALL[1]]
    assert frames.feed(frame(ALL[2])) == [ALL[2]]


@pytest.mark.parametrize("received", [4, None], ids=["header only", "whole frame"])
def test_an_oversized_frame_is_rejected(received: int | None) -> None:
    with pytest.raises(ValueError, match="at most"):
        Frames().feed(frame(Outputs(bytes(FRAME_BYTES_MAX)))[:received])
