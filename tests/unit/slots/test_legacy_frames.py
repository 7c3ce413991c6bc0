"""The bytes of a legacy response that carries both the output and the receipt."""

from rota.slots.legacy_frames import output_frame, receipt_frame
from rota.slots.messages import Receipt


def test_output_follows_its_length_in_four_big_endian_bytes():
    assert output_frame(b"x" * 258) == b"\0\0\1\2" + b"x" * 258


def test_empty_output_is_not_sent_because_it_would_end_the_output():
    assert output_frame(b"") == b""


def test_the_receipt_follows_a_length_of_zero():
    assert receipt_frame(Receipt(ended_by="exit", exit=0)) == b'\0\0\0\0{"ended_by":"exit","exit":0}'
