"""The digest of a command's output, which both ends compute to detect a truncated stream."""

from typing import Final

from blake3 import blake3

_DIGEST_PREFIX: Final = "blake3:"


class Digest:
    """An incremental BLAKE3 digest of a stream. BLAKE3 is fast enough to keep up with the network."""

    def __init__(self) -> None:
        self._hash = blake3()

    def update(self, data: bytes | memoryview) -> None:
        """Adds the next bytes of the stream."""
        self._hash.update(data)

    @property
    def text(self) -> str:
        """The algorithm's name, a colon and 64 hexadecimal digits."""
        return _DIGEST_PREFIX + self._hash.hexdigest()

    def contradicts(self, other: str | None) -> bool:
        """Returns whether the peer's digest differs from this one. A digest of another algorithm is ignored."""
        return other is not None and other.startswith(_DIGEST_PREFIX) and other != self.text


def digest_of(data: bytes) -> str:
    """Returns the digest of `data` in the format of `Digest.text`."""
    digest = Digest()
    digest.update(data)
    return digest.text


DIGEST_OF_NOTHING: Final = digest_of(b"")
