"""The digest by which both ends detect a truncated stream."""

import pytest

from rota.slots.digest import DIGEST_OF_NOTHING, Digest, digest_of


def test_the_digest_is_blake3_with_its_name_as_a_prefix():
    assert DIGEST_OF_NOTHING == "blake3:af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262"


def test_the_digest_does_not_depend_on_how_the_stream_is_split():
    digest = Digest()
    digest.update(b"ab")
    assert digest.text == digest_of(b"ab")
    digest.update(memoryview(b"c"))
    assert digest.text == digest_of(b"abc") != digest_of(b"ab")


@pytest.mark.parametrize(
    ("other", "contradicts"),
    [(digest_of(b"abc"), False), (digest_of(b"ab"), True), ("sha256:00", False), (None, False)],
)
def test_only_a_different_digest_of_the_same_algorithm_contradicts(other, contradicts):
    digest = Digest()
    digest.update(b"abc")
    assert digest.contradicts(other) is contradicts
