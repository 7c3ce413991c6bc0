"""The digest of a command's output, which both ends compute to detect a truncated stream."""

from typing import Final

from blake3 import blake3

_DIGEST_PREFIX: Final = "blake3:"


class Digest:
    """What a stream is summed up in on both of its sides: BLAKE3, which keeps up with a fast network."""

    def __init__(self) -> None:
        self._hash = blake3()

    def update(self, data: bytes | memoryview) -> None:
        """What has come."""
        self._hash.update(data)

    @property
    def text(self) -> str:
        """The name of the digest, a colon, and 64 hexadecimal digits."""
        return _DIGEST_PREFIX + self._hash.hexdigest()

    def denies(self, said: str | None) -> bool:
        """Whether the other side tells of other bytes; what is another kind of digest denies nothing."""
        return said is not None and said.startswith(_DIGEST_PREFIX) and said != self.text


def digest_of(data: bytes) -> str:
    """The digest of bytes that are all there, as `Digest.text`."""
    digest = Digest()
    digest.update(data)
    return digest.text


DIGEST_OF_NOTHING: Final = digest_of(b"")
